// The parts of a message. Clients choose their payloads, so these functions accept any value.

/**
 * @typedef {object} Part
 * @property {"text" | "reasoning" | "call" | "result" | "error" | "data"} kind
 * @property {string} text
 * @property {string} [name] of the tool, or of the data's type
 * @property {unknown} [id] tells apart the calls whose arguments stream at the same time
 */

/** @param {unknown} value */
export const string = value =>
  typeof value === "string" ? value : value === null ? "" : (JSON.stringify(value) ?? "")

/** The elements of an array that have a value. @param {unknown} value @returns {any[]} */
export const list = value => (Array.isArray(value) ? value.filter(Boolean) : [])

/** @param {Part["kind"]} kind @returns {(value: unknown) => Part} */
const ofKind = kind => value => ({ kind, text: string(value) })
export const text = ofKind("text")
export const reasoning = ofKind("reasoning")
export const result = ofKind("result")

/** @param {any} error @returns {Part} */
export const failure = error => ({ kind: "error", text: string(error?.message ?? error) })

/**
 * Without a name, the part continues the arguments of an earlier call.
 * @param {unknown} name @param {unknown} input @param {unknown} [id] @returns {Part}
 */
export const call = (name, input, id) => ({
  kind: "call",
  name: string(name),
  text: string(input),
  id,
})

/** What the console cannot read. @param {unknown} type @param {unknown} value @returns {Part} */
export const data = (type, value) => ({
  kind: "data",
  name: string(type) || "data",
  text: string(value),
})
