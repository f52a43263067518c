import type { NextConfig } from "next"

// Next.js otherwise reports each build to Vercel, and checks the registry for upgrades.
process.env.NEXT_TELEMETRY_DISABLED = "1"
const config: NextConfig = { agentRules: false, experimental: { agentUpgrade: false } }

export default config
