import type { LanguageModelUsage, UIMessage } from "ai";
import type { PageOptions } from "./options.js";
import type { Event, Session } from "./starcite.js";
export declare const MESSAGE_TYPE = "ai.message";
export declare const CHUNK_TYPE = "ai.chunk";
export declare const REDACTION_TYPE = "events.redacted";
export type Usage = Partial<Omit<LanguageModelUsage, "raw">>;
export type Status = "streaming" | "done" | "stopped" | "failed" | "lost" | "sending" | "unsent";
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
     * why the message is `unsent`
     */
    error?: Error;
};
export type Entry = {
    position: number;
    /**
     * of the event that stored this version
     */
    seq: number;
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
};
export type RunEnd = {
    run?: number;
    status: string;
    reason?: string;
};
/** @typedef {Partial<Omit<LanguageModelUsage, "raw">>} Usage */
/**
 * Only the page that sends a message knows it as `sending` or `unsent`.
 * @typedef {"streaming" | "done" | "stopped" | "failed" | "lost" | "sending" | "unsent"} Status
 */
/**
 * @typedef {object} MessageDetails
 * @property {Status} status
 * @property {string} [author] the actor that sent the message or requested the answer
 * @property {string} [time] when the server stored the message
 * @property {Usage} [usage] the tokens of all steps of an answer
 * @property {Error} [error] why the message is `unsent`
 */
/**
 * One version of a message.
 * @typedef {object} Entry
 * @property {number} position
 * @property {number} seq of the event that stored this version
 * @property {string} [actor] of that event
 * @property {UIMessage} message
 * @property {MessageDetails} details
 * @property {boolean} isPartial whether chunks may follow the event
 * @property {unknown} [statusRun] the run whose end has the status, if the event has none
 */
/** @typedef {{ run?: number, status: string, reason?: string }} RunEnd */
/** @param {Session} session @param {Event<any>} event an `ai.message` @returns {Entry} */
export declare function entryOf(session: Session, { seq, actor, inserted_at, metadata, payload }: Event<any>): Entry;
/**
 * Takes the status of an answer from the end of a run that follows it.
 * @param {Entry} entry @param {RunEnd} end
 */
export declare function noteEnd(entry: Entry, { run, status, reason }: RunEnd): void;
/**
 * The events after `options.cursor` that exist now.
 * @param {Session} session @param {PageOptions} options
 * @returns {AsyncGenerator<Event<any>, void, void>}
 */
export declare function readEvents(session: Session, options: PageOptions): AsyncGenerator<Event<any>, void, void>;
