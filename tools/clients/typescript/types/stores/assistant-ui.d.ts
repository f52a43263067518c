// Do not edit: `npm run types` generates this file from src/stores/assistant-ui.js.
import type { ResumableStreamStore } from "assistant-stream/resumable";
import type { OwnerOptions } from "./owner.js";
import type { Starcite } from "../starcite.js";
/**
 * @param {Starcite} starcite
 * @param {{ prefix?: string | undefined } & OwnerOptions<string>} [options] a stream is the session with `prefix` before its id
 * @returns {ResumableStreamStore}
 */
export declare function createResumableStreamStore(starcite: Starcite, { prefix, ...owners }?: {
    prefix?: string | undefined;
} & OwnerOptions<string>): ResumableStreamStore;
