// Do not edit: `npm run types` generates this file from src/ai/redaction.js.
import type { Redactions } from "../api.js";
import type { Session } from "../starcite.js";
/**
 * Redacts a message with its chunks, copies, updates and earlier versions. The messages that an edit
 * of it has replaced are redacted too, since they would otherwise return to the chat.
 *
 * @param {Session} session @param {string} messageId
 * @param {{ forks?: boolean | undefined, signal?: AbortSignal | undefined }} [options]
 * @returns {Promise<Redactions>} the receipt, whose `kept_by` also names forks with their own copy
 */
export declare function redactMessage(session: Session, messageId: string, { forks, signal }?: {
    forks?: boolean | undefined;
    signal?: AbortSignal | undefined;
}): Promise<Redactions>;
