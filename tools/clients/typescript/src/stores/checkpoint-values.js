/**
 * Converts the bytes of LangGraph's serializer to JSON and back. The package does not export this file.
 *
 * @typedef {[type: string, bytes: Uint8Array<ArrayBuffer>]} Serialized
 * @typedef {{ type: string, base64: string } | { type: string, zlib: string }} Dumped
 */

/** The server compresses smaller values better, together with their neighbors. */
const COMPRESSED_BYTES_MIN = 1024
/** The bytes that one call converts to text. A function takes a limited number of arguments. */
const PIECE_BYTES = 8192

/** @param {Serialized} serialized @param {boolean} compress @returns {Promise<Dumped>} */
export async function encode([type, bytes], compress) {
  if (compress && COMPRESSED_BYTES_MIN <= bytes.length) {
    const compressed = await transform(bytes, new CompressionStream("deflate"))
    if (compressed.length < bytes.length) return { type, zlib: toBase64(compressed) }
  }
  return { type, base64: toBase64(bytes) }
}

/** @param {Dumped} dumped @returns {Promise<Serialized>} */
export async function decode(dumped) {
  if ("base64" in dumped) return [dumped.type, fromBase64(dumped.base64)]
  return [dumped.type, await transform(fromBase64(dumped.zlib), new DecompressionStream("deflate"))]
}

/** @param {Uint8Array<ArrayBuffer>} bytes @param {CompressionStream | DecompressionStream} stream */
async function transform(bytes, stream) {
  return new Uint8Array(
    await new Response(new Blob([bytes]).stream().pipeThrough(stream)).arrayBuffer(),
  )
}

/** @param {Uint8Array} bytes */
function toBase64(bytes) {
  let text = ""
  for (let start = 0; start < bytes.length; start += PIECE_BYTES) {
    text += Reflect.apply(String.fromCharCode, null, bytes.subarray(start, start + PIECE_BYTES))
  }
  return btoa(text)
}

/** @param {string} base64 */
function fromBase64(base64) {
  const text = atob(base64)
  const bytes = new Uint8Array(text.length)
  for (let place = 0; place < text.length; place++) bytes[place] = text.charCodeAt(place)
  return bytes
}
