// Do not edit: `npm run types` generates this file from src/ai/transcript.js.
import type { UIMessageChunk } from "ai";
import type { Entry, MessageDetails, RunEnd, Status } from "./entries.js";
import type { Session } from "../starcite.js";
import { MetadataUpdates } from "./metadata.js";
export type ChatSummary = {
    /**
     * whether the chat has messages before the loaded ones
     */
    hasOlder: boolean;
    /**
     * by the id of their message
     */
    details: Record<string, MessageDetails | undefined>;
    /**
     * of the newest message, even an answer that has no part to show
     */
    lastStatus?: Status;
    /**
     * the user whose pages run the tools of the newest answer
     */
    askedBy?: string;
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
    end?: RunEnd;
};
/**
 * @typedef {object} ChatSummary
 * @property {boolean} hasOlder whether the chat has messages before the loaded ones
 * @property {Record<string, MessageDetails | undefined>} details by the id of their message
 * @property {Status} [lastStatus] of the newest message, even an answer that has no part to show
 * @property {string} [askedBy] the user whose pages run the tools of the newest answer
 */
/**
 * @typedef {object} Answer
 * @property {Entry} start the partial message
 * @property {UIMessageChunk[]} chunks
 * @property {Entry} [result] the whole message, if the route has stored it
 * @property {RunEnd} [end] how the run ended
 */
/** @param {number} last the option that limits the messages to read */
export declare function checkLast(last: number): void;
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
    updates: MetadataUpdates;
    /**
     * The newest end of a run, with its error if it stored no answer.
     * @type {RunEnd & { seq: number, errorText?: string } | undefined}
     */
    lastEnd: (RunEnd & {
        seq: number;
        errorText?: string;
    }) | undefined;
    /** @param {Session} session */
    constructor(session: Session);
    /** The `created_at` of the session that it has loaded. */
    get createdAt(): string | undefined;
    get activeAnswer(): Answer | undefined;
    /** The seq that began the active run. It is unknown after a load, until `findRun`. */
    get activeRunSeq(): number | undefined;
    /** The seq of the newest message, or 0. */
    get newestSeq(): number;
    get hasOlder(): boolean;
    /** The messages to show. An answer that ended before its first part is left out. */
    get messages(): import("ai").UIMessage<any, import("ai").UIDataTypes, import("ai").UITools>[];
    /** The actor of the newest answer's question, if that is a user. */
    get askedBy(): string | undefined;
    /** @returns {ChatSummary} */
    get summary(): ChatSummary;
    /**
     * Reads the newest messages of a session.
     * @param {Session} session @param {number} count @param {AbortSignal} [signal]
     */
    static load(session: Session, count: number, signal?: AbortSignal): Promise<Transcript>;
    /** Asks the server for the active run. @param {AbortSignal} [signal] */
    findRun(signal?: AbortSignal): Promise<void>;
    /** Reads up to `count` more messages. @param {number} count @param {AbortSignal} [signal] */
    loadOlder(count: number, signal?: AbortSignal): Promise<void>;
    /**
     * Reads older messages until one has the id.
     * @param {unknown} id @param {AbortSignal} [signal]
     */
    search(id: unknown, signal?: AbortSignal): Promise<Entry | undefined>;
    /** Applies the events that the session has now. @param {AbortSignal} [signal] */
    catchUp(signal?: AbortSignal): Promise<void>;
    /**
     * Applies new events. Yields the type of each, or nothing if it leaves the messages unchanged.
     * @param {AbortSignal} signal
     */
    follow(signal: AbortSignal): AsyncGenerator<string | undefined, void, unknown>;
}
