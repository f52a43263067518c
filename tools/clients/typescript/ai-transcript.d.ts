import type { UIMessage, UIMessageChunk } from "ai";
import type { Session } from "./starcite.js";
export declare const MESSAGE_TYPE = "ai.message";
export declare const CHUNK_TYPE = "ai.chunk";
export declare const REDACTION_TYPE = "events.redacted";
export type Entry = {
    position: number;
    /**
     * of the event that stored this version of the message
     */
    seq: number;
    message: UIMessage;
    /**
     * whether chunks may follow the event
     */
    isPartial: boolean;
};
export type Answer = {
    /**
     * the partial message
     */
    start: Entry;
    chunks: UIMessageChunk[];
    /**
     * the whole message, if the route has stored it
     */
    result?: Entry;
    /**
     * how the run ended
     */
    end?: {
        status: string;
        reason?: string;
    };
};
/**
 * @typedef {object} Entry
 * @property {number} position
 * @property {number} seq of the event that stored this version of the message
 * @property {UIMessage} message
 * @property {boolean} isPartial whether chunks may follow the event
 */
/**
 * @typedef {object} Answer
 * @property {Entry} start the partial message
 * @property {UIMessageChunk[]} chunks
 * @property {Entry} [result] the whole message, if the route has stored it
 * @property {{ status: string, reason?: string }} [end] how the run ended
 */
/** The newest messages of one chat. */
export declare class Transcript {
    #private;
    /** @type {Entry[]} */ entries: Entry[];
    /** The newest answer, if this transcript has seen it in progress. @type {Answer | undefined} */
    answer: Answer | undefined;
    /** The seq up to which events have been applied. */
    cursor: number;
    /** The ids of the messages that the newest redaction has removed. @type {Set<string>} */
    redactedIds: Set<string>;
    /** @param {Session} session */
    constructor(session: Session);
    get activeAnswer(): Answer | undefined;
    get hasOlder(): boolean;
    /** The messages to show. An answer that ended before its first part is left out. */
    get messages(): UIMessage<any, import("ai").UIDataTypes, import("ai").UITools>[];
    /**
     * Reads the newest messages of a session.
     * @param {Session} session @param {number} count @param {AbortSignal} [signal]
     */
    static load(session: Session, count: number, signal?: AbortSignal): Promise<Transcript>;
    /** Reads up to `count` more messages. @param {number} count @param {AbortSignal} [signal] */
    loadOlder(count: number, signal?: AbortSignal): Promise<void>;
    /** Applies the events that the session has now. @param {AbortSignal} [signal] */
    catchUp(signal?: AbortSignal): Promise<void>;
    /** Applies new events, and yields the type of each change. @param {AbortSignal} signal */
    follow(signal: AbortSignal): AsyncGenerator<string, void, unknown>;
}
