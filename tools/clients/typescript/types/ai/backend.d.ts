// Do not edit: `npm run types` generates this file from src/ai/backend.js.
import type { UIMessage } from "ai";
import type { ChatSummary } from "./transcript.js";
import type { ForkOptions } from "../../src/core/options.js";
import type { Session } from "../starcite.js";
/**
 * The messages of a chat as a page shows them, with their details.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Session} session @param {{ last?: number | undefined, signal?: AbortSignal | undefined }} [options]
 * @returns {Promise<ChatSummary & { messages: Message[] }>}
 */
export declare function loadMessages<Message extends UIMessage = UIMessage>(session: Session, { last, signal }?: {
    last?: number | undefined;
    signal?: AbortSignal | undefined;
}): Promise<ChatSummary & {
    messages: Message[];
}>;
/**
 * Adds a message at the end of a chat, without calling a model. Waits up to `waitMs` for the end of
 * an answer in progress. Adds nothing if the chat has a message with the same `id`.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Session} session @param {Omit<Message, "id"> & { id?: string | undefined }} message
 * @param {{ waitMs?: number | undefined, signal?: AbortSignal | undefined }} [options]
 * @returns {Promise<Message>} the stored message
 */
export declare function addMessage<Message extends UIMessage = UIMessage>(session: Session, message: Omit<Message, "id"> & {
    id?: string | undefined;
}, { waitMs, signal }?: {
    waitMs?: number | undefined;
    signal?: AbortSignal | undefined;
}): Promise<Message>;
/**
 * Merges top-level keys into the metadata of a message, also during an answer.
 *
 * @param {Session} session @param {string} messageId
 * @param {{ metadata: object, signal?: AbortSignal | undefined }} changes @returns {Promise<void>}
 */
export declare function updateMessage(session: Session, messageId: string, { metadata, signal, ...others }: {
    metadata: object;
    signal?: AbortSignal | undefined;
}): Promise<void>;
/**
 * Creates a chat that ends with this message. It has all earlier events, including replaced versions.
 *
 * @param {Session} session @param {string} messageId
 * @param {Omit<ForkOptions, "seq" | "fork">} [options] @returns {Promise<Session>}
 */
export declare function forkAtMessage(session: Session, messageId: string, options?: Omit<ForkOptions, "seq" | "fork">): Promise<Session>;
