// Joins the modules of src/core/ into starcite.js, the one file that the package exports and the server serves. A bundler would
// drop the comments, which hold that file's types and documentation.
//
//   npm run bundle
import { readFileSync, writeFileSync } from "node:fs"
import { fileURLToPath } from "node:url"

const EXPORTS = ["Starcite", "Session", "Run", "StarciteError", "isRunEvent"]
const HEADER = `// The client of Starcite for browsers, Node, Deno and Bun.
// Do not edit: \`npm run bundle\` generates this file from the modules in src/core/.
/// <reference lib="esnext.disposable" preserve="true" />`

/** The text of starcite.js. Each module follows the modules that it imports, and all share one scope. */
export function bundle() {
  const [seen, typeImports, modules] = [new Set(), new Set(), []]
  const add = file => {
    if (seen.has(file)) return ""
    seen.add(file)
    const text = readFileSync(new URL(`../src/core/${file}`, import.meta.url), "utf8")
      .replace(/^import {[^}]*} from "\.\/(.*)"\n/gm, (_, imported) => add(imported))
      .replaceAll('"./options.js"', '"../../src/core/options.js"')
      .replace(/^\/\*\* @import .* from "\.\/.*\n/gm, "")
      .replaceAll('"../../', '"./')
      .replace(/^(\/\*\* @import .*)\n/gm, (_, line) => (typeImports.add(line), ""))
      .replace(/^export (?=\S+ (\w*))/gm, (keyword, name) =>
        EXPORTS.includes(name) ? keyword : "",
      )
    modules.push(`// src/core/${file}\n${text}`)
    return ""
  }
  add("client.js")
  return [HEADER, ...typeImports, "", ...modules].join("\n")
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  writeFileSync(new URL("../starcite.js", import.meta.url), bundle())
}
