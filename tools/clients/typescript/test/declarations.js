// Writes the .d.ts files that are made: api.d.ts from what a server says about itself, the others from the JavaScript.
//
//   npm run types     with the server's program in STARCITE
import { spawnSync } from "node:child_process"
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import openapiTS, { astToString } from "openapi-typescript"
import { serve } from "./server.js"

export const root = fileURLToPath(new URL("..", import.meta.url))
// openapi-typescript still needs an earlier version, which has the name.
export const tsc = join(root, "node_modules/typescript7/bin/tsc")
const modules = [
  ...["starcite", "resumable-stream", "assistant-ui", "mcp", "claude-agent-sdk", "langgraph"],
  ...["ai", "ai-route", "ai-transport", "ai-transcript", "ai-messages", "ai-redaction", "ai-entries", "ai-backend", "ai-react"],
  ...["ai-vue", "ai-svelte", "ai-metadata", "ai-versions", "owner"],
]
const schemasWanted = ["ActiveRun", "Event", "EventPage", "IssuedToken", "Principal", "Receipt", "Redactions", "Session"]

/** The types of what the server at this address sends. */
export async function apiTypes(url) {
  const { openapi, info, components } = await (await fetch(`${url}/openapi.json`)).json()
  const schemas = {}
  const add = name => {
    if (name in schemas) return
    const schema = (schemas[name] = components.schemas[name])
    for (const [, other] of JSON.stringify(schema).matchAll(/#\/components\/schemas\/(\w+)/g)) add(other)
  }
  schemasWanted.forEach(add)
  const description = { openapi, info, paths: {}, components: { schemas } }
  const text = astToString(await openapiTS(description, { rootTypes: true, rootTypesNoSchemaPrefix: true }))
  const lines = text.split("\n").filter(line => !/(never>?;|\/\*\* Format: \w+ \*\/)$/.test(line))
  return `// Written by \`npm run types\` from the server's /openapi.json.\n${lines.join("\n")}`
}

/** The declarations of our modules, by file. */
export function moduleTypes() {
  const out = mkdtempSync(join(tmpdir(), "starcite-types-"))
  try {
    const options = ["--noEmit", "false", "--declaration", "--emitDeclarationOnly", "--stripInternal", "--outDir", out]
    // It may find errors, since the adapters use declarations that are there already. They are written all the same.
    spawnSync("node", [tsc, "-p", root, ...options])
    return Object.fromEntries(modules.map(name => [`${name}.d.ts`, readFileSync(join(out, `${name}.d.ts`), "utf8")]))
  } finally {
    rmSync(out, { recursive: true })
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const ends = []
  const server = await serve({ after: end => ends.push(end) })
  await server.ready()
  writeFileSync(join(root, "api.d.ts"), await apiTypes(server.url))
  for (const end of ends.reverse()) await end()
  for (const [file, text] of Object.entries(moduleTypes())) writeFileSync(join(root, file), text)
}
