import type { NextConfig } from "next"

process.env.NEXT_TELEMETRY_DISABLED = "1"

const config: NextConfig = {
  agentRules: false,
  experimental: {
    // Otherwise a build can ask the npm registry for newer versions of Next.js.
    agentUpgrade: false,
    // Both lengthen the first build.
    turbopackFileSystemCacheForBuild: false,
    turbopackSourceMaps: false,
  },
}

export default config
