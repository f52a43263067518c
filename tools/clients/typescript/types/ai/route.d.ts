// Do not edit: `npm run types` generates this file from src/ai/route.js.
import type { TextStreamPart, UIMessage, UIMessageChunk } from "ai";
import type { Usage } from "./entries.js";
import type { Members, Owner } from "../../src/core/options.js";
import type { Session, Starcite } from "../starcite.js";
export type Turn<Message extends UIMessage = UIMessage> = {
    /**
     * the stored chat, up to the message to answer or to continue
     */
    messages: Message[];
    /**
     * aborts when a reader stops or replaces the answer
     */
    abortSignal: AbortSignal;
    /**
     * counts tokens that no returned `streamText` reports
     */
    addUsage: (usage: Usage) => void;
    session: Session;
    /**
     * the request's body, with the members that the page added
     */
    body: Record<string, unknown>;
};
export type Output = {
    stream: ReadableStream<TextStreamPart<any>>;
} | ReadableStream<UIMessageChunk>;
export type RespondOptions = {
    /**
     * the signed-in user, for a client with a backend's token. The request reaches only this owner's chats, and a new chat gets this owner.
     */
    owner?: Owner;
    /**
     * further owners whose chats the request may reach, such as a team
     */
    acceptedOwners?: readonly Owner[] | undefined;
    /**
     * whether you have checked that the user may write to the chat, whatever its owner
     */
    anyOwner?: boolean | undefined;
    /**
     * the most messages to read for the model; all if absent
     */
    last?: number | undefined;
    /**
     * the session's metadata, if the request creates it
     */
    metadata?: Members | undefined;
    /**
     * how long pages wait for a crashed route; 30 if absent. It never deletes the chat.
     */
    ttlSeconds?: number | undefined;
    /**
     * keeps the function running after the page has left
     */
    waitUntil?: ((answering: Promise<void>) => void) | undefined;
    /**
     * gets the errors of the answer; logs if absent
     */
    onError?: ((error: unknown) => void) | undefined;
};
export type Body = {
    id: string;
    messages: UIMessage[];
    version?: number;
    firstVersion?: number;
    seenSeq?: number;
} & Record<string, unknown>;
/**
 * @template {UIMessage} [Message=UIMessage]
 * @typedef {object} Turn
 * @property {Message[]} messages the stored chat, up to the message to answer or to continue
 * @property {AbortSignal} abortSignal aborts when a reader stops or replaces the answer
 * @property {(usage: Usage) => void} addUsage counts tokens that no returned `streamText` reports
 * @property {Session} session
 * @property {Record<string, unknown>} body the request's body, with the members that the page added
 */
/**
 * The result of `streamText`, or a stream of UI message chunks.
 * @typedef {{ stream: ReadableStream<TextStreamPart<any>> }
 *   | ReadableStream<UIMessageChunk>} Output
 */
/**
 * @typedef {object} RespondOptions
 * @property {Owner} [owner] the signed-in user, for a client with a backend's token. The request reaches only this owner's chats, and a new chat gets this owner.
 * @property {readonly Owner[] | undefined} [acceptedOwners] further owners whose chats the request may reach, such as a team
 * @property {boolean | undefined} [anyOwner] whether you have checked that the user may write to the chat, whatever its owner
 * @property {number | undefined} [last] the most messages to read for the model; all if absent
 * @property {Members | undefined} [metadata] the session's metadata, if the request creates it
 * @property {number | undefined} [ttlSeconds] how long pages wait for a crashed route; 30 if absent. It never deletes the chat.
 * @property {((answering: Promise<void>) => void) | undefined} [waitUntil] keeps the function running after the page has left
 * @property {((error: unknown) => void) | undefined} [onError] gets the errors of the answer; logs if absent
 */
/**
 * `version` is the seq of the newest message that the page shows. A page that sends a message again
 * adds the `firstVersion`, which it showed at the first try.
 * @typedef {{ id: string, messages: UIMessage[], version?: number, firstVersion?: number, seenSeq?: number }
 *   & Record<string, unknown>} Body
 */
/**
 * Handles a request of `StarciteChatTransport`. The response begins once the page's message is stored,
 * and ends once the answer is. With a backend's token, it needs the option `owner` or `anyOwner`.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Starcite} starcite @param {Request} request
 * @param {(turn: Turn<Message>) => Output | PromiseLike<Output>} generate
 * @param {RespondOptions} [options]
 * @returns {Promise<Response>}
 */
export declare function respond<Message extends UIMessage = UIMessage>(starcite: Starcite, request: Request, generate: (turn: Turn<Message>) => Output | PromiseLike<Output>, options?: RespondOptions): Promise<Response>;
