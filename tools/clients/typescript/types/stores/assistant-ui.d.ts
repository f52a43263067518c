// Do not edit: `npm run types` generates this file from src/stores/assistant-ui.js.
import type { ResumableStreamStore } from "assistant-stream/resumable";
import type { OwnerOption } from "./owner.js";
import type { Starcite } from "../starcite.js";
/**
 * @param {Starcite} starcite
 * @param {{ prefix?: string | undefined, owner?: OwnerOption<string> | undefined }} [options] a stream is the session with `prefix` before its id
 * @returns {ResumableStreamStore}
 */
export declare function createResumableStreamStore(starcite: Starcite, { prefix, owner }?: {
    prefix?: string | undefined;
    owner?: OwnerOption<string> | undefined;
}): ResumableStreamStore;
