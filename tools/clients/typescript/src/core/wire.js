// The limits, the JSON and the ids of requests and responses.

/** The server's limits for a batch are 1,000 events and 8 MB, and a character may take 3 bytes. */
export const [BATCH_EVENTS, BATCH_LENGTH] = [1000, 2_600_000]

/** The JSON of an object without its braces. @param {object} named */
export const members = named => JSON.stringify(named).slice(1, -1)

/** Gives events the numbers of a producer. @param {string[]} events @param {string} id @param {number} firstSeq */
export const numbered = (events, id, firstSeq) =>
  events.map((json, index) => {
    return `${json},"producer_id":${JSON.stringify(id)},"producer_seq":${firstSeq + index}`
  })

/** @type {TextEncoder | undefined} */ let encoder
/** @param {string} text */
export const utf8 = text => (encoder ??= new TextEncoder()).encode(text)

/** The value of a JSON text; nothing if it is not JSON. @param {string} text */
export function parsed(text) {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** An object with its own names as the server writes them. @param {object} named */
export function snake(named) {
  const name = (/** @type {string} */ key) =>
    key.replace(/[A-Z]/g, letter => `_${letter.toLowerCase()}`)
  return Object.fromEntries(Object.entries(named).map(([key, value]) => [name(key), value]))
}

/** 96 random bits. Pages without TLS have no `crypto.randomUUID`. */
export function randomId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(12)), byte =>
    byte.toString(16).padStart(2, "0"),
  ).join("")
}
