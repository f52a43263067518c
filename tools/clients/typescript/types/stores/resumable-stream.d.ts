// Do not edit: `npm run types` generates this file from src/stores/resumable-stream.js.
import type { OwnerOptions } from "./owner.js";
import type { Starcite } from "../starcite.js";
/**
 * @param {Starcite} starcite
 * @param {{ waitUntil?: ((promise: Promise<unknown>) => void) | null | undefined, keyPrefix?: string | undefined } & OwnerOptions<string>} [options]
 *   `waitUntil` keeps the program alive until a stream has ended. A stream is the session with `keyPrefix` before its id.
 */
export declare function createResumableStreamContext(starcite: Starcite, { waitUntil, keyPrefix, ...owners }?: {
    waitUntil?: ((promise: Promise<unknown>) => void) | null | undefined;
    keyPrefix?: string | undefined;
} & OwnerOptions<string>): {
    hasExistingStream: (streamId: string) => Promise<null | true | "DONE">;
    resumeExistingStream: (streamId: string, skipCharacters?: number) => Promise<ReadableStream<string> | null | undefined>;
    createNewResumableStream: (streamId: string, makeStream: () => ReadableStream<string>) => Promise<ReadableStream<string> | null>;
    /** @param {string} streamId @param {() => ReadableStream<string>} makeStream @param {number} [skipCharacters] */
    resumableStream(streamId: string, makeStream: () => ReadableStream<string>, skipCharacters?: number): Promise<ReadableStream<string> | null>;
};
