/// <reference lib="esnext.typedarrays" />
/**
 * Converts the bytes of LangGraph's serializer to JSON and back. The package does not export this file.
 *
 * @typedef {[type: string, bytes: Uint8Array<ArrayBuffer>]} Serialized
 * @typedef {{ type: string, base64: string } | { type: string, zlib: string }} Dumped
 */

/** The server compresses smaller values better, together with their neighbors. */
const COMPRESSED_BYTES_MIN = 1024

/** @param {Serialized} serialized @param {boolean} compress @returns {Promise<Dumped>} */
export async function encode([type, bytes], compress) {
  if (compress && COMPRESSED_BYTES_MIN <= bytes.length) {
    const compressed = await transform(bytes, new CompressionStream("deflate"))
    if (compressed.length < bytes.length) return { type, zlib: compressed.toBase64() }
  }
  return { type, base64: bytes.toBase64() }
}

/** @param {Dumped} dumped @returns {Promise<Serialized>} */
export async function decode(dumped) {
  if ("base64" in dumped) return [dumped.type, Uint8Array.fromBase64(dumped.base64)]
  return [
    dumped.type,
    await transform(Uint8Array.fromBase64(dumped.zlib), new DecompressionStream("deflate")),
  ]
}

/** @param {Uint8Array<ArrayBuffer>} bytes @param {CompressionStream | DecompressionStream} stream */
async function transform(bytes, stream) {
  return new Uint8Array(
    await new Response(new Blob([bytes]).stream().pipeThrough(stream)).arrayBuffer(),
  )
}
