import type { Session } from "./starcite.js";
/**
 * Redacts a message with its chunks and its earlier versions. The messages that an edit of it has
 * replaced are redacted too, since they would otherwise return to the chat.
 *
 * @param {Session} session @param {string} messageId
 * @param {{ forks?: boolean, signal?: AbortSignal }} [options]
 * @returns the session's receipt
 */
export declare function redactMessage(session: Session, messageId: string, { forks, signal }?: {
    forks?: boolean;
    signal?: AbortSignal;
}): Promise<{
    created_at: string;
    erased_at?: string;
    id: string;
    kept_by?: string[];
    ranges: import("./api.js").components["schemas"]["SeqRange"][];
    redacted_at?: string;
    waiting_for?: string[];
}>;
