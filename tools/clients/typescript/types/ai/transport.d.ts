// Do not edit: `npm run types` generates this file from src/ai/transport.js.
import type { ChatRequestOptions, ChatTransport, UIMessage, UIMessageChunk } from "ai";
import type { ChatSummary } from "./transcript.js";
import type { MessageVersion } from "./versions.js";
import type { Starcite } from "../starcite.js";
export type TransportOptions = {
    /**
     * the route; `/api/chat` if absent
     */
    api?: string;
    /**
     * for the route
     */
    headers?: HeadersInit | (() => HeadersInit | PromiseLike<HeadersInit>);
    /**
     * more members for the route
     */
    body?: object | (() => object | PromiseLike<object>);
    credentials?: RequestCredentials;
    /**
     * sends the requests to the route
     */
    fetch?: typeof fetch;
    /**
     * the messages in a page of history; 50 if absent
     */
    pageSize?: number;
};
export type ChatHelpers<Message extends UIMessage> = {
    sendMessage: () => Promise<void>;
} & ({
    setMessages: (update: (messages: Message[]) => Message[]) => void;
} | {
    messages: Message[] | {
        value: Message[];
    };
});
export type Accepted = {
    seq: number;
    run?: number;
    isStarted: boolean;
};
export type SendOptions = ChatRequestOptions & {
    trigger: string;
    chatId: string;
    messageId?: string;
    messages: UIMessage[];
    abortSignal?: AbortSignal;
};
export type ChatState = ChatSummary & {
    isLoaded: boolean;
};
/**
 * @typedef {object} TransportOptions
 * @property {string} [api] the route; `/api/chat` if absent
 * @property {HeadersInit | (() => HeadersInit | PromiseLike<HeadersInit>)} [headers] for the route
 * @property {object | (() => object | PromiseLike<object>)} [body] more members for the route
 * @property {RequestCredentials} [credentials]
 * @property {typeof fetch} [fetch] sends the requests to the route
 * @property {number} [pageSize] the messages in a page of history; 50 if absent
 */
/**
 * What the transport needs from a `Chat`, or from the result of `useChat` in React or Vue.
 * @template {UIMessage} Message
 * @typedef {{ sendMessage: () => Promise<void> } & (
 *   | { setMessages: (update: (messages: Message[]) => Message[]) => void }
 *   | { messages: Message[] | { value: Message[] } }
 * )} ChatHelpers
 */
/**
 * The route's response. With `run`, the answer is not stored yet, and `seq` is the start of its run.
 * @typedef {{ seq: number, run?: number, isStarted: boolean }} Accepted
 */
/**
 * @typedef {ChatRequestOptions & {
 *   trigger: string, chatId: string, messageId?: string, messages: UIMessage[],
 *   abortSignal?: AbortSignal
 * }} SendOptions
 */
/** @typedef {ChatSummary & { isLoaded: boolean }} ChatState */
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
    getState: () => ChatState;
    /**
     * Calls the listener after each change of the state, until the returned function is called.
     * @type {(listener: () => void) => () => void}
     */
    subscribe: (listener: () => void) => () => void;
    /**
     * Keeps the chat equal to the stored chat, until the returned function is called. Call it in an
     * effect, which may run after every render.
     * @param {ChatHelpers<Message>} chat @returns {() => void}
     */
    connect(chat: ChatHelpers<Message>): () => void;
    /** Adds the previous page of history to the chat. */
    loadOlder(): Promise<void>;
    /**
     * The versions of a message, oldest first. Reads all stored messages, so call it on demand.
     * @param {string} messageId @param {{ signal?: AbortSignal }} [options]
     * @returns {Promise<MessageVersion<Message>[]>}
     */
    listVersions(messageId: string, options?: {
        signal?: AbortSignal;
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
