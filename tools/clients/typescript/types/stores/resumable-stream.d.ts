// Do not edit: `npm run types` generates this file from src/stores/resumable-stream.js.
import type { OwnerOption } from "./owner.js";
import type { Starcite } from "../starcite.js";
/**
 * @param {Starcite} starcite
 * @param {object} [options]
 * @param {((promise: Promise<unknown>) => void) | null | undefined} [options.waitUntil] keeps the program alive until a stream has ended
 * @param {string | undefined} [options.keyPrefix] a stream is the session with this before its id
 * @param {OwnerOption<string> | undefined} [options.owner] a function gets the stream's id
 */
export declare function createResumableStreamContext(starcite: Starcite, { waitUntil, keyPrefix, owner }?: {
    waitUntil?: ((promise: Promise<unknown>) => void) | null | undefined;
    keyPrefix?: string | undefined;
    owner?: OwnerOption<string> | undefined;
}): {
    hasExistingStream: (streamId: string) => Promise<null | true | "DONE">;
    resumeExistingStream: (streamId: string, skipCharacters?: number) => Promise<ReadableStream<string> | null | undefined>;
    createNewResumableStream: (streamId: string, makeStream: () => ReadableStream<string>) => Promise<ReadableStream<string> | null>;
    /** @param {string} streamId @param {() => ReadableStream<string>} makeStream @param {number} [skipCharacters] */
    resumableStream(streamId: string, makeStream: () => ReadableStream<string>, skipCharacters?: number): Promise<ReadableStream<string> | null>;
};
