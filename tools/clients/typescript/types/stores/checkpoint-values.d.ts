// Do not edit: `npm run types` generates this file from src/stores/checkpoint-values.js.
/**
 * Converts the bytes of LangGraph's serializer to JSON and back. The package does not export this file.
 *
 * @typedef {[type: string, bytes: Uint8Array<ArrayBuffer>]} Serialized
 * @typedef {{ type: string, base64: string } | { type: string, zlib: string }} Dumped
 */
export type Serialized = [type: string, bytes: Uint8Array<ArrayBuffer>];
export type Dumped = {
    type: string;
    base64: string;
} | {
    type: string;
    zlib: string;
};
/** @param {Serialized} serialized @param {boolean} compress @returns {Promise<Dumped>} */
export declare function encode([type, bytes]: Serialized, compress: boolean): Promise<Dumped>;
/** @param {Dumped} dumped @returns {Promise<Serialized>} */
export declare function decode(dumped: Dumped): Promise<Serialized>;
