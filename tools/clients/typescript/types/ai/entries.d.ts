// Do not edit: `npm run types` generates this file from src/ai/entries.js.
import type { LanguageModelUsage, UIMessage } from "ai";
import type { PageOptions } from "../../src/core/options.js";
import type { Event, Session } from "../starcite.js";
/**
 * The events of a chat, and what each says about its message.
 *
 * @import { LanguageModelUsage, UIMessage } from "ai"
 * @import { PageOptions } from "../../src/core/options.js"
 * @import { Event, Session } from "../starcite.js"
 */
import { StarciteError } from "../starcite.js";
export declare const MESSAGE_TYPE = "ai.message";
export declare const CHUNK_TYPE = "ai.chunk";
export declare const SNAPSHOT_TYPE = "ai.snapshot";
export declare const METADATA_TYPE = "ai.metadata";
export declare const REDACTION_TYPE = "events.redacted";
/** The type of an event whose content is erased. */
export declare const REDACTED_TYPE = "redacted";
export type Usage = Partial<Omit<LanguageModelUsage, "raw">>;
export type Status = "streaming" | "waiting" | "done" | "stopped" | "failed" | "lost" | "queued" | "sending" | "unsent";
export type MessageDetails = {
    status: Status;
    /**
     * the actor that sent the message or requested the answer
     */
    author?: string;
    /**
     * when the server stored the message
     */
    time?: string;
    /**
     * the tokens of all steps of an answer
     */
    usage?: Usage;
    /**
     * which of several versions this is, from 1
     */
    version?: {
        number: number;
        count: number;
    };
    /**
     * why the message is `unsent`
     */
    error?: Error;
};
export type Entry = {
    position: number;
    /**
     * of the event that stored this copy
     */
    seq: number;
    /**
     * of the first event with the message's id
     */
    firstSeq: number;
    /**
     * that wrote the event
     */
    run?: unknown;
    /**
     * of that event
     */
    actor?: string;
    message: UIMessage;
    details: MessageDetails;
    /**
     * whether chunks may follow the event
     */
    isPartial: boolean;
    /**
     * the run whose end has the status, if the event has none
     */
    statusRun?: unknown;
    /**
     * the steps that the provider did not finish
     */
    unfinishedSteps?: number[];
    /**
     * the length of the event's span; see `history.js`
     */
    span?: number;
    /**
     * the last seq and the length of each, newest first
     */
    earlierSpans?: number[][];
};
export type Spans = Pick<Entry, "span" | "earlierSpans">;
export type Put = Pick<Entry, "position" | "message" | "unfinishedSteps"> & {
    firstSeq?: number;
} & Spans & Partial<MessageDetails>;
export type RunEnd = {
    run?: number;
    status: string;
    reason?: string;
};
/** @typedef {Partial<Omit<LanguageModelUsage, "raw">>} Usage */
/**
 * Only the page that sends a message knows it as `queued`, `sending` or `unsent`. The newest answer is
 * `waiting` while a tool call needs a page's output.
 * @typedef {"streaming" | "waiting" | "done" | "stopped" | "failed" | "lost" | "queued" | "sending" | "unsent"} Status
 */
/**
 * @typedef {object} MessageDetails
 * @property {Status} status
 * @property {string} [author] the actor that sent the message or requested the answer
 * @property {string} [time] when the server stored the message
 * @property {Usage} [usage] the tokens of all steps of an answer
 * @property {{ number: number, count: number }} [version] which of several versions this is, from 1
 * @property {Error} [error] why the message is `unsent`
 */
/**
 * One stored copy of a message.
 * @typedef {object} Entry
 * @property {number} position
 * @property {number} seq of the event that stored this copy
 * @property {number} firstSeq of the first event with the message's id
 * @property {unknown} [run] that wrote the event
 * @property {string} [actor] of that event
 * @property {UIMessage} message
 * @property {MessageDetails} details
 * @property {boolean} isPartial whether chunks may follow the event
 * @property {unknown} [statusRun] the run whose end has the status, if the event has none
 * @property {number[]} [unfinishedSteps] the steps that the provider did not finish
 * @property {number} [span] the length of the event's span; see `history.js`
 * @property {number[][]} [earlierSpans] the last seq and the length of each, newest first
 */
/** @typedef {Pick<Entry, "span" | "earlierSpans">} Spans */
/**
 * The payload of an `ai.message`.
 * @typedef {Pick<Entry, "position" | "message" | "unfinishedSteps"> & { firstSeq?: number } & Spans
 *   & Partial<MessageDetails>} Put
 */
/** @typedef {{ run?: number, status: string, reason?: string }} RunEnd */
/** @param {Session} session @param {Event<any>} event an `ai.message` @returns {Entry} */
export declare function entryOf(session: Session, { seq, actor, inserted_at, metadata, payload }: Event<any>): Entry;
/**
 * Takes the status of an answer from the end of a run that follows it.
 * @param {Entry} entry @param {RunEnd} end
 */
export declare function noteEnd(entry: Entry, { run, status, reason }: RunEnd): void;
/** @param {Session} session @param {string} messageId */
export declare function notFound(session: Session, messageId: string): StarciteError;
/**
 * The events after `options.cursor` that exist now.
 * @param {Session} session @param {PageOptions} options
 * @returns {AsyncGenerator<Event<any>, void, void>}
 */
export declare function readEvents(session: Session, options: PageOptions): AsyncGenerator<Event<any>, void, void>;
