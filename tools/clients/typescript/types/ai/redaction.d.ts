// Do not edit: `npm run types` generates this file from src/ai/redaction.js.
import type { Redactions } from "../api.js";
import type { ShowOptions } from "../../src/core/options.js";
import type { Version, Wanted } from "./copies.js";
import type { Session } from "../starcite.js";
export type Chat = {
    session: Session;
    options: ShowOptions;
    found: Wanted & {
        versions: Version[];
    };
    /**
     * what the redaction of its source will erase
     */
    inherited: Version[];
};
/**
 * @typedef {object} Chat
 * @property {Session} session
 * @property {ShowOptions} options
 * @property {Wanted & { versions: Version[] }} found
 * @property {Version[]} inherited what the redaction of its source will erase
 */
/**
 * Redacts a message with its chunks, copies, updates and earlier versions. The messages that an edit
 * of it has replaced are redacted too. Forks lose all of these, unless `forks` is `false`.
 *
 * @param {Session} session @param {string} messageId
 * @param {{ forks?: boolean | undefined, signal?: AbortSignal | undefined }} [options]
 * @returns {Promise<Redactions>} the receipt, whose `kept_by` also names forks with their own copy
 */
export declare function redactMessage(session: Session, messageId: string, { forks, signal }?: {
    forks?: boolean | undefined;
    signal?: AbortSignal | undefined;
}): Promise<Redactions>;
