// The console's building blocks. A string always becomes a text node, never markup.

/** @typedef {Node | string | false | null | undefined} Child */

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string | Record<string, string>} attributes or only the class
 * @param {...(Child | Child[])} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag)
  const all = typeof attributes === "string" ? { class: attributes } : attributes
  for (const [name, value] of Object.entries(all)) element.setAttribute(name, value)
  for (const child of children.flat()) if (child) element.append(child)
  return element
}

/**
 * Changes only what differs, so that a refresh keeps focus, selection and scroll positions.
 * @param {Element} parent @param {...(Child | Child[])} children
 */
export function update(parent, ...children) {
  patchChildren(parent, h("div", {}, ...children))
}

/**
 * A node is reused only for one with the same key, so that a button never changes its target.
 * @param {Node} node
 */
const keyOf = node =>
  node instanceof HTMLElement ? (node.dataset.key ?? node.dataset.post) : undefined

/** @param {Element} shown @param {Element} wanted */
function patchChildren(shown, wanted) {
  const unused = Map.groupBy(shown.childNodes, keyOf)
  const nodes = [...wanted.childNodes].map(node => {
    const old = unused.get(keyOf(node))?.shift()
    return old ? patch(old, node) : node
  })
  for (const node of [...unused.values()].flat()) node.remove()

  // A node that is moved loses the focus, so the others move around that one.
  const focused = nodes.find(node => node.contains(document.activeElement))
  let next = shown.firstChild
  for (const node of nodes) {
    if (node === next || node === focused) next = node.nextSibling
    else shown.insertBefore(node, next)
  }
}

/** Returns the node that is shown afterwards. @param {ChildNode} shown @param {ChildNode} wanted */
function patch(shown, wanted) {
  if (shown.isEqualNode(wanted)) return shown
  const areElements = shown instanceof Element && wanted instanceof Element
  if (!areElements || shown.tagName !== wanted.tagName) {
    shown.replaceWith(wanted)
    return wanted
  }
  for (const name of shown.getAttributeNames()) {
    // The reader decides which details are open.
    if (name !== "open" && !wanted.hasAttribute(name)) shown.removeAttribute(name)
  }
  for (const { name, value } of wanted.attributes) shown.setAttribute(name, value)
  patchChildren(shown, wanted)
  return shown
}

/** @param {string} title @param {...Child} beside */
export const heading = (title, ...beside) => h("header", "heading", h("h1", {}, title), beside)

/** @param {string} title @param {...(Child | Child[])} children */
export const card = (title, ...children) =>
  h("section", { class: "card", "data-key": title }, h("h2", {}, title), ...children)

/** @param {string} text @param {Tone} tone */
export const badge = (text, tone) => h("span", `badge ${tone}`, text)

/** @param {string} href @param {...Child} children */
export const link = (href, ...children) => h("a", { href }, children)

/** @param {string} text */
export const muted = text => h("span", "muted", text)

/** @param {string} text */
export const empty = text => h("p", "empty", text)

/** Shows what stands between backticks as code. @param {string} text */
export const withCode = text =>
  text.split("`").map((part, index) => (index % 2 ? h("code", {}, part) : part))

/** A value with a smaller line below. @param {Child} value @param {Child} detail */
export const stacked = (value, detail) => h("div", "stacked", value, h("small", {}, detail))

/** @param {[label: string, href: string, isCurrent: boolean][]} choices */
export function tabs(choices) {
  const links = choices.map(([label, href, is]) => h("a", { href, "aria-current": `${is}` }, label))
  return h("div", "tabs", links)
}

/** @param {number} percent @param {string} label */
export function meter(percent, label) {
  const range = { max: "100", low: "80", high: "90", optimum: "0" }
  return h("label", "meter", h("meter", { ...range, value: percent.toFixed() }), label)
}

/** Names with their values. Omits those without a value. @param {Record<string, Child>} values */
export function facts(values) {
  const known = Object.entries(values).filter(([, value]) => value)
  const rows = known.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)))
  return h("dl", "facts", rows)
}

/**
 * A button that posts to a route after a confirmation. `main.js` handles its clicks.
 * @param {string} label @param {string} path @param {string} question
 */
export const action = (label, path, question) =>
  h("button", { "data-post": path, title: question }, label)

/**
 * @template Row
 * @typedef {[string, (row: Row) => Child | Child[], ("number" | "action")?]} Column
 */

/**
 * @template Row
 * @param {Row[]} rows
 * @param {Column<Row>[]} columns
 * @param {(row: Row) => string} [key] identifies a row whose position can change
 */
export function table(rows, columns, key) {
  const head = h(
    "tr",
    {},
    columns.map(([name, , kind = ""]) => h("th", kind, name)),
  )
  const body = rows.map(row => {
    // On a narrow screen, each cell shows its column's name.
    const cells = columns.map(([name, cell, kind = ""]) =>
      h("td", { class: kind, "data-name": name }, cell(row)),
    )
    return h("tr", key ? { "data-key": key(row) } : {}, cells)
  })
  return h("div", "rows", h("table", {}, h("thead", {}, head), h("tbody", {}, body)))
}
