// Do not edit: `npm run types` generates this file from src/ai/transport.js.
import type { ChatRequestOptions, ChatTransport, UIMessage, UIMessageChunk } from "ai";
import type { ChatSummary } from "./transcript.js";
import type { MessageVersion } from "./versions.js";
import type { Starcite } from "../starcite.js";
export type TransportOptions = {
    /**
     * the route; `/api/chat` if absent
     */
    api?: string | undefined;
    /**
     * for the route
     */
    headers?: HeadersInit | (() => HeadersInit | PromiseLike<HeadersInit>) | undefined;
    /**
     * more members for the route
     */
    body?: object | (() => object | PromiseLike<object>) | undefined;
    credentials?: RequestCredentials | undefined;
    /**
     * sends the requests to the route
     */
    fetch?: typeof fetch | undefined;
    /**
     * the messages in a page of history; 50 if absent
     */
    pageSize?: number | undefined;
    /**
     * whether a new message waits until the answer is complete, instead of ending it
     */
    queue?: boolean | undefined;
};
export type ChatHelpers<Message extends UIMessage> = {
    sendMessage: (message?: any, options?: ChatRequestOptions) => Promise<void>;
} & ({
    setMessages: (update: (messages: Message[]) => Message[]) => void;
} | {
    messages: Message[] | {
        value: Message[];
    };
});
export type SendOptions = ChatRequestOptions & {
    trigger: string;
    chatId: string;
    messageId?: string | undefined;
    messages: UIMessage[];
    abortSignal?: AbortSignal | undefined;
    isCut?: boolean;
};
export type ChatState<Message extends UIMessage = UIMessage> = ChatSummary & {
    isLoaded: boolean;
    queued: Message[];
};
/**
 * @typedef {object} TransportOptions
 * @property {string | undefined} [api] the route; `/api/chat` if absent
 * @property {HeadersInit | (() => HeadersInit | PromiseLike<HeadersInit>) | undefined} [headers] for the route
 * @property {object | (() => object | PromiseLike<object>) | undefined} [body] more members for the route
 * @property {RequestCredentials | undefined} [credentials]
 * @property {typeof fetch | undefined} [fetch] sends the requests to the route
 * @property {number | undefined} [pageSize] the messages in a page of history; 50 if absent
 * @property {boolean | undefined} [queue] whether a new message waits until the answer is complete, instead of ending it
 */
/**
 * What the transport needs from a `Chat`, or from the result of `useChat` in React or Vue.
 * @template {UIMessage} Message
 * @typedef {{ sendMessage: (message?: any, options?: ChatRequestOptions) => Promise<void> } & (
 *   | { setMessages: (update: (messages: Message[]) => Message[]) => void }
 *   | { messages: Message[] | { value: Message[] } }
 * )} ChatHelpers
 */
/**
 * @typedef {ChatRequestOptions & {
 *   trigger: string, chatId: string, messageId?: string | undefined, messages: UIMessage[],
 *   abortSignal?: AbortSignal | undefined, isCut?: boolean
 * }} SendOptions
 */
/**
 * `queued` has the messages that wait for the end of an answer, oldest first.
 * @template {UIMessage} [Message=UIMessage]
 * @typedef {ChatSummary & { isLoaded: boolean, queued: Message[] }} ChatState
 */
/**
 * The transport of one chat.
 * @template {UIMessage} [Message=UIMessage]
 * @implements {ChatTransport<Message>}
 */
export declare class StarciteChatTransport<Message extends UIMessage = UIMessage> implements ChatTransport<Message> {
    #private;
    id: string;
    /**
     * Sends no request.
     * @param {Starcite} starcite @param {string} id @param {TransportOptions} [options]
     */
    constructor(starcite: Starcite, id: string, { api, pageSize, ...options }?: TransportOptions);
    /** Whether the newest page of history has arrived. */
    get isLoaded(): boolean;
    /** Whether `loadOlder` would add messages. */
    get hasOlder(): boolean;
    /** What the page knows besides the messages. Each change replaces the object. */
    getState: () => ChatState<Message>;
    /**
     * Calls the listener after each change of the state, until the returned function is called.
     * @type {(listener: () => void) => () => void}
     */
    subscribe: (listener: () => void) => () => void;
    /**
     * For `sendAutomaticallyWhen`: whether this page has added an approval or a tool's output to the
     * newest answer, and no call lacks one. The outputs of the route's own tools do not count.
     * @type {(chat: { messages: UIMessage[] }) => boolean}
     */
    shouldContinue: (chat: {
        messages: UIMessage[];
    }) => boolean;
    /**
     * Keeps the chat equal to the stored chat, until the returned function is called. Call it in an
     * effect, which may run after every render.
     * @param {ChatHelpers<Message>} chat @returns {() => void}
     */
    connect(chat: ChatHelpers<Message>): () => void;
    /**
     * Takes back a queued message.
     * @param {string} messageId @returns {boolean} whether it was still queued
     */
    unqueue(messageId: string): boolean;
    /** Adds the previous page of history to the chat. */
    loadOlder(): Promise<void>;
    /**
     * The versions of a message, oldest first. Reads all stored messages, so call it on demand.
     * @param {string} messageId @param {{ signal?: AbortSignal | undefined }} [options]
     * @returns {Promise<MessageVersion<Message>[]>}
     */
    listVersions(messageId: string, options?: {
        signal?: AbortSignal | undefined;
    }): Promise<MessageVersion<Message>[]>;
    /**
     * Replaces a message and all later ones with a listed version and the messages that followed it.
     * Resolves when the route has stored the switch.
     * @param {string} messageId @param {number} versionId @param {ChatRequestOptions} [options]
     */
    switchVersion(messageId: string, versionId: number, options?: ChatRequestOptions): Promise<void>;
    /** For `useChat`. `connect` resumes answers, so this only retries after a failure to read. */
    reconnectToStream(): Promise<null>;
    /**
     * For `useChat`.
     * @param {SendOptions} options @returns {Promise<ReadableStream<UIMessageChunk>>}
     */
    sendMessages(options: SendOptions): Promise<ReadableStream<UIMessageChunk>>;
}
