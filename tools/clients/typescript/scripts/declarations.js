// Generates types/: api.d.ts from the server's OpenAPI description, and the rest from the JavaScript.
//
//   npm run types     with the server's program in STARCITE
import { spawnSync } from "node:child_process"
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join, posix } from "node:path"
import { fileURLToPath } from "node:url"
import openapiTS, { astToString } from "openapi-typescript"
import { serve } from "../test/server.js"

export const root = fileURLToPath(new URL("..", import.meta.url))
// openapi-typescript still needs an earlier version, which has the name.
export const tsc = join(root, "node_modules/typescript7/bin/tsc")
export const API_FILE = "types/api.d.ts"
const SCHEMAS = [
  "ActiveRun",
  "Event",
  "EventPage",
  "IssuedToken",
  "Principal",
  "Receipt",
  "Redactions",
  "Session",
]

const header = source => `// Do not edit: \`npm run types\` generates this file from ${source}.\n`

/** The types of what the server at this address sends. */
export async function apiTypes(url) {
  const { openapi, info, components } = await (await fetch(`${url}/openapi.json`)).json()
  const schemas = {}
  const add = name => {
    if (name in schemas) return
    const schema = (schemas[name] = components.schemas[name])
    for (const [, other] of JSON.stringify(schema).matchAll(/#\/components\/schemas\/(\w+)/g)) {
      add(other)
    }
  }
  SCHEMAS.forEach(add)
  const description = { openapi, info, paths: {}, components: { schemas } }
  const text = astToString(
    await openapiTS(description, { rootTypes: true, rootTypesNoSchemaPrefix: true }),
  )
  const lines = text.split("\n").filter(line => !/(never>?;|\/\*\* Format: \w+ \*\/)$/.test(line))
  return header("the server's /openapi.json") + lines.join("\n")
}

/** The declarations of the package's exports and of all that they import, by their paths. */
export function moduleTypes() {
  const out = mkdtempSync(join(tmpdir(), "starcite-types-"))
  try {
    const options = [
      "--noEmit",
      "false",
      "--declaration",
      "--emitDeclarationOnly",
      "--stripInternal",
    ]
    // `npm run check` reports type errors. The declarations are written in spite of them.
    spawnSync("node", [tsc, "-p", root, ...options, "--rootDir", root, "--outDir", out])

    const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"))
    const modules = new Set(Object.values(exports).map(entry => posix.normalize(entry.default)))
    const files = {}
    // A module adds those that it imports while the loop runs.
    for (const module of modules) {
      const emitted = readFileSync(join(out, declarationOf(module)), "utf8")
      files[declarationOf(inTypes(module))] = header(module) + relocate(emitted, module, modules)
    }
    return files
  } finally {
    rmSync(out, { recursive: true })
  }
}

/** Adapts the imports of a declaration to its place in types/, and adds their modules to the set. */
function relocate(text, module, modules) {
  return text.replace(/"(\.\.?\/[^"]+\.js)"/g, (_, specifier) => {
    const imported = posix.join(posix.dirname(module), specifier)
    const isDeclaration = existsSync(join(root, declarationOf(imported)))
    if (!isDeclaration) modules.add(imported)

    const target = isDeclaration ? imported : inTypes(imported)
    const path = posix.relative(posix.dirname(inTypes(module)), target)
    return JSON.stringify(path.startsWith(".") ? path : `./${path}`)
  })
}

const inTypes = module => `types/${module.replace(/^src\//, "")}`
const declarationOf = module => module.replace(/\.js$/, ".d.ts")

function write(file, text) {
  mkdirSync(dirname(join(root, file)), { recursive: true })
  writeFileSync(join(root, file), text)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const ends = []
  const server = await serve({ after: end => ends.push(end) })
  await server.ready()
  const api = await apiTypes(server.url)
  for (const end of ends.reverse()) await end()

  rmSync(join(root, "types"), { recursive: true, force: true })
  write(API_FILE, api)
  for (const [file, text] of Object.entries(moduleTypes())) write(file, text)
}
