// Generates docs/reference/typescript.md from the declarations that the package exports.
import assert from "node:assert/strict"
import { readFileSync, readdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import ts from "typescript"

const root = fileURLToPath(new URL("..", import.meta.url))
// The gate runs the tests in a copy of the client's folder, from `tools/cli`.
export const page = join(
  process.env.CARGO_MANIFEST_DIR ?? join(root, ".."),
  "../../docs/reference/typescript.md",
)
const INTRODUCTION = `# TypeScript client

<!-- Written by \`npm run reference\` in \`tools/clients/typescript\`. -->

[Client libraries](../guides/clients.md) shows the installation and the everyday calls. Options are in camel case. \
Results have the fields of the [HTTP API](protocol.md), in snake case.`
/** These classes come first, in this order. */
const MAIN = ["Starcite", "Session", "Run"]

const generated = readdirSync(join(root, "types"), { recursive: true }).filter(name =>
  name.endsWith(".d.ts"),
)
const files = [
  ...generated.sort().map(name => join(root, "types", name)),
  join(root, "src/core/options.d.ts"),
]
const settings = { strict: true, noResolve: true, types: [], module: ts.ModuleKind.NodeNext }
const program = ts.createProgram(
  [...files, ts.getDefaultLibFilePath({}).replace("lib.d.ts", "lib.es5.d.ts")],
  settings,
)
const checker = program.getTypeChecker()
const printer = ts.createPrinter({ removeComments: true })

export function reference() {
  /** The types that the page has mentioned, by name. */
  const types = new Map()
  const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"))
  const modules = Object.entries(exports).map(([path, { types }]) => [
    join("starcite", path),
    valuesOf(types),
  ])
  const index = modules.map(([name, values]) => [
    `[\`${name}\`](#${anchor(`Module ${name}`)})`,
    values.map(({ name }) => code(name)).join(", "),
  ])
  const blocks = [INTRODUCTION, table(["Module", "Exports"], index)]
  for (const [name, values] of modules) {
    blocks.push(`## Module ${name}`, ...values.flatMap(value => describeValue(value, types)))
  }
  // A type adds those that it mentions while the loop runs.
  const described = new Map()
  for (const [name, symbol] of types) described.set(name, describeType(symbol, types))
  blocks.push("## Types", ...[...described.keys()].sort().flatMap(name => described.get(name)))
  return `${blocks.filter(Boolean).join("\n\n")}\n`
}

function exportsOf(file) {
  return checker
    .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(join(root, file))))
    .map(resolved)
}

function valuesOf(file) {
  const rank = ({ name }) => (MAIN.includes(name) ? MAIN.indexOf(name) : MAIN.length)
  return exportsOf(file)
    .filter(symbol => symbol.valueDeclaration)
    .sort((one, other) => rank(one) - rank(other))
}

function describeValue(symbol, types) {
  const { name, valueDeclaration: node } = symbol
  if (!ts.isClassDeclaration(node)) return [`### ${name}`, ...describeCall(name, node, types)]
  const members = checker.getDeclaredTypeOfSymbol(symbol).getProperties().filter(isOwn)
  const isMethod = member => ts.isMethodDeclaration(member.valueDeclaration)
  const constructor = node.members.find(ts.isConstructorDeclaration)
  // Only a framework calls the methods of its adapter. The program does not load the framework's class.
  const base = node.heritageClauses?.find(({ token }) => token === ts.SyntaxKind.ExtendsKeyword)
    ?.types[0]
  const isAdapter = base && !checker.getTypeAtLocation(base).symbol
  return [
    `### ${name}`,
    documentation(symbol),
    ...(constructor ? describeCall(`new ${name}`, constructor, types) : []),
    properties(
      members.filter(member => !isMethod(member)),
      types,
    ),
    ...members
      .filter(member => isMethod(member) && !isAdapter)
      .flatMap(method => [
        `#### ${name}.${method.name}`,
        ...describeCall(method.name, method.valueDeclaration, types),
      ]),
  ]
}

function describeCall(name, node, types) {
  const parameters = node.parameters.map(
    ({ name, questionToken, type }) =>
      `${ts.isIdentifier(name) ? name.text : "options"}${questionToken ? "?" : ""}: ${linesOf(type, "  ")}`,
  )
  const generics = node.typeParameters
    ? `<${node.typeParameters.map(({ name }) => name.text).join(", ")}>`
    : ""
  const signature = list =>
    `${name}${generics}(${list})${node.type ? `: ${linesOf(node.type, "")}` : ""}`
  const line = signature(parameters.join(", "))
  const tags = ts
    .getJSDocTags(node)
    .flatMap(tag => [tag, ...(tag.typeExpression?.type?.jsDocPropertyTags ?? [])])
  const notes = tags.filter(
    tag => tag.comment && (ts.isJSDocParameterTag(tag) || ts.isJSDocReturnTag(tag)),
  )
  const note = tag =>
    `* ${tag.name ? `${code(tag.name.getText())}:` : "Returns"} ${oneLine(tag.comment).replace(/\.?$/, ".")}`
  return [
    block(
      line.length <= 100 && !line.includes("\n")
        ? line
        : signature(`\n${parameters.map(text => `  ${text},\n`).join("")}`),
    ),
    documentation(checker.getSignatureFromDeclaration(node)),
    notes.map(note).join("\n"),
    links(node, types),
  ]
}

function describeType(symbol, types) {
  const [node] = symbol.declarations
  const type = checker.getDeclaredTypeOfSymbol(symbol)
  const members = type.isUnion() ? [] : type.getProperties().filter(isOwn)
  const definition = () =>
    ts.isIndexedAccessTypeNode(node.type) ? type.symbol.declarations[0] : node.type
  const body = members.length
    ? [properties(members, types)]
    : [block(textOf(definition()).replaceAll("} | {", "}\n  | {")), links(definition(), types)]
  return [`### ${symbol.name}`, documentation(symbol), ...body]
}

function properties(members, types) {
  const rows = members.map(member => {
    const { type } = member.declarations[0]
    const name = member.flags & ts.SymbolFlags.Optional ? `${member.name}?` : member.name
    return [
      code(name),
      code(withoutUndefined(member, textOf(type))),
      `${documentation(member)} ${links(type, types)}`.trim(),
    ]
  })
  return rows.length > 0 && table(["Property", "Type", "Description"], rows)
}

/** Links to the package's types that a declaration mentions, and adds them to `types`. */
function links(declaration, types) {
  const names = new Set()
  const visit = node => {
    const symbol = mentionedBy(node)
    if (
      symbol &&
      symbol.flags & (ts.SymbolFlags.TypeAlias | ts.SymbolFlags.Interface) &&
      isOwn(symbol)
    ) {
      assert.ok(
        (types.get(symbol.name) ?? symbol) === symbol,
        `Two public types have the name ${symbol.name}`,
      )
      types.set(symbol.name, symbol)
      names.add(symbol.name)
    }
    if (!schemaOf(node)) ts.forEachChild(node, visit)
  }
  visit(declaration)
  return names.size > 0
    ? `See ${[...names].map(name => `[${name}](#${anchor(name)})`).join(", ")}.`
    : ""
}

function mentionedBy(node) {
  const schema = schemaOf(node)
  if (schema) {
    return ["types/starcite.d.ts", "types/api.d.ts"]
      .flatMap(exportsOf)
      .find(({ name }) => name === schema)
  }
  const name = node.typeName ?? node.qualifier
  const symbol = name && checker.getSymbolAtLocation(name)
  return symbol && resolved(symbol)
}

/** A type as users write it, on one line. */
function textOf(node) {
  return oneLine(printer.printNode(ts.EmitHint.Unspecified, node, node.getSourceFile()))
    .replace(/components\["schemas"\]\["(\w+)"\]/g, "$1")
    .replace(/(\?: [^;]*?) \| undefined(?=;)/g, "$1")
    .replace(/import\(".*?"\)\.|\boptions\.|;(?= })|, void, (void|unknown)(?=>)/g, "")
}

/** The question mark says as much. */
function withoutUndefined({ flags }, text) {
  const isOptional = flags & ts.SymbolFlags.Optional
  return isOptional ? text.replace(/ \| undefined$/, "").replace(/^\((.*)\)$/, "$1") : text
}

/** Like `textOf`, but a long object type has a line for each member. */
function linesOf(node, indent) {
  if (!ts.isTypeLiteralNode(node) || textOf(node).length <= 80) return textOf(node)
  return `{\n${node.members.map(member => `${indent}  ${textOf(member)}\n`).join("")}${indent}}`
}

function documentation(symbol) {
  const text = oneLine(ts.displayPartsToString(symbol.getDocumentationComment(checker)))
  return text && text[0].toUpperCase() + text.slice(1).replace(/\.?$/, ".")
}

function table(heads, rows) {
  const line = cells => `| ${cells.map(cell => cell.replaceAll("|", "\\|")).join(" | ")} |`
  return [heads, heads.map(() => "---"), ...rows].map(line).join("\n")
}

const schemaOf = node => /^components\["schemas"\]\["(\w+)"\]$/.exec(node.getText())?.[1]
const resolved = symbol =>
  symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol
const isOwn = ({ name, declarations }) =>
  /^[a-z]/i.test(name) && files.includes(declarations?.[0].getSourceFile().fileName)
const anchor = heading => heading.toLowerCase().replaceAll(" ", "-").replaceAll("/", "")
const oneLine = text => text.replace(/\s+/g, " ").trim()
const code = text => `\`${text}\``
const block = text => `\`\`\`ts\n${text}\n\`\`\``

if (process.argv[1] === fileURLToPath(import.meta.url)) writeFileSync(page, reference())
