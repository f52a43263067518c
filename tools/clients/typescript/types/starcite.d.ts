// Do not edit: `npm run types` generates this file from starcite.js.
/** @import * as options from "../src/core/options.js" */
/** @import { JsonObject } from "./api.js" */
/** @import { Receipt } from "./api.js" */
/** @import { BatchEvent } from "../src/core/options.js" */
/** @import { IssuedToken } from "./api.js" */
/// <reference lib="esnext.disposable" preserve="true" />
import type * as options from "../src/core/options.js";
import type { JsonObject } from "./api.js";
import type { Receipt } from "./api.js";
import type { IssuedToken } from "./api.js";
/** A failed request. Programs branch on `code`; `message` is for people. */
export declare class StarciteError extends Error {
    /**
     * One of the server's codes; `no_answer` if the server gave none, `no_token` if the token's
     * function failed or gave no token, `no_streaming` if `fetch` cannot read a stream, `invalid_url`
     * if `fetch` cannot use the client's URL, `invalid_certificate` if it cannot verify the server,
     * `client_closed` after `close`, `wrong_owner` if a session belongs to another than its `owner`,
     * `model_failed` if a piped stream reports a failure.
     */
    code: string;
    /** What failed, such as `POST /v1/sessions/ses_1/append`. */
    request: string;
    name: string;
    /** The HTTP status; 0 without a response. */
    status: number;
    /** Whether the request may have taken effect. */
    isUnknown: boolean;
    /** What else the server said, such as the `active` run of `run_active`. @type {Record<string, any>} */
    details: Record<string, any>;
    /** How long to wait before a retry. */
    retryAfterMs: number;
    /** @param {string} code @param {string} message @param {string} request @param {Partial<StarciteError>} [more] */
    constructor(code: string, message: string, request: string, { cause, ...more }?: Partial<StarciteError>);
}
export type Query = Record<string, string | number | boolean | readonly string[] | undefined>;
export type Asked = {
    query?: Query;
    body?: object | string;
    /**
     * in place of `body`
     */
    upload?: {
        body(durationMsMax: number): ReadableStream | string;
        length: number;
        tries: number;
        ended: Promise<void>;
    };
    accept?: string;
    signal?: AbortSignal;
    /**
     * whether a request that has been sent outlives `signal`
     */
    needsResponse?: boolean;
    silenceMs?: number;
    /**
     * how long the server may hold the request before it responds
     */
    waitMs?: number;
    /**
     * whether a stream expects the tokens of an answer
     */
    isInAnswer?: () => boolean;
    /**
     * in place of the client's
     */
    token?: string;
    /**
     * gets the life that a response names
     */
    onLife?: (createdAt?: string) => void;
    /**
     * gets the status of each response
     */
    onStatus?: (status: number) => void;
};
export type Tries = {
    count: number;
    since?: number;
    hasNewToken?: boolean;
    isUnknown?: boolean;
    hasBegun?: boolean;
    unverified?: number;
};
export type FeedChange<Payload = JsonObject> = {
    key: string;
    session_id: string;
    created_at: string;
    cursor: string;
    deliveries: number;
} & ({
    kind: "session";
    session: SessionRecord;
} | {
    kind: "event";
    session: SessionRecord;
    event: Event<Payload>;
} | {
    kind: "redacted";
    session: SessionRecord;
    ranges: {
        from: number;
        to: number;
    }[];
} | {
    kind: "deleted";
});
export type Keyed = {
    key: string;
    /**
     * their members, without the key
     */
    events: string[];
    /**
     * the first event as `openingOf` returns it, if there are more
     */
    opening: string | undefined;
    isBatch: boolean;
    run: number | undefined;
    hasToken: boolean;
    /**
     * the session's
     */
    path: string;
    read: (query: Query) => Promise<Page<any>>;
    /**
     * the last seq that the session has inherited
     */
    forkedAt: () => Promise<number>;
    /**
     *   `marks` identify the first event
     */
    post: (events: string[], marks: Record<string, unknown>) => Promise<any>;
};
/** The parts of one request. The server acknowledges a stream only at its end, so they are kept for a retry. */
declare class Upload {
    #private;
    /** @type {string[]} */ events: string[];
    length: number;
    isOpen: boolean;
    /** How many requests have carried it. */
    tries: number;
    /** The time from the stream's start to its latest chunk. */
    streamedMs: number;
    /** Resolves when it takes no more parts. @type {Promise<void>} */
    ended: Promise<void>;
    /** Takes a part, unless the upload has ended or is full. @param {string} json */
    add(json: string): boolean;
    end(): void;
    /** Resolves at its end, or after a time. @param {number} ms @returns {Promise<void>} */
    collect(ms: number): Promise<void>;
    /**
     * A stream for the first try. A retry sends the parts so far as a text, and later parts go in the next upload.
     * @param {number} durationMsMax only a response shows that the connection is alive
     */
    body(durationMsMax: number): string | ReadableStream<any>;
}
export type Call = options.BatchOptions & {
    events: string[];
    opening?: string | undefined;
    isBatch?: boolean;
    upload?: Upload;
    pipes?: Set<Pipe>;
};
export type Waiting = Call & {
    isAlone: boolean;
    resolve: Function;
    reject: Function;
};
export type Pipe = {
    hasFailed: boolean;
    error?: unknown;
};
/**
 * One call of `pipe`. Once it has failed, the writer sends none of its parts, which would leave a gap.
 * @typedef {{ hasFailed: boolean, error?: unknown }} Pipe
 */
/** What takes events: a session, or a run of one. */
declare class Writer {
    #private;
    /**
     * Appends an event, once, however often its request must be repeated. Appends are stored in the order of the calls; those
     * that are made while a request is under way are the next batch.
     * @param {string} type @param {options.Members} [payload] @param {options.AppendOptions} [options]
     * @returns {Promise<Receipt>}
     */
    append(type: string, payload?: options.Members, { key, expectedSeq, close, signal, ...rest }?: options.AppendOptions): Promise<Receipt>;
    /**
     * Appends 1 to 1,000 events, once. The server stores all of them in a row, or none.
     * @param {readonly options.BatchEvent[]} batch @param {options.BatchOptions} [options]
     * @returns {Promise<Receipt[]>}
     */
    appendBatch(batch: readonly options.BatchEvent[], { key, expectedSeq, close, signal }?: options.BatchOptions): Promise<Receipt[]>;
}
/** The sole right to write an answer into a session, until `end`. It is renewed in the background. */
export declare class Run extends Writer {
    #private;
    /** Whether no earlier request with its key had begun it. @internal */
    _isNew: boolean;
    id: number;
    /** The seq of its `run.started` event. */
    seq: number;
    /** Whether a reader has asked to stop. */
    isStopped: boolean;
    /** Aborts when a reader asks to stop, or when the run is lost. Give it to the model's call. */
    signal: AbortSignal;
    /**
     * Appends the parts of a stream as they arrive: an object is a payload, a text becomes `{ text }`, and so do
     * bytes in UTF-8. Skips empty parts. Ends with the stream, or when a reader stops the run. After a part that
     * it could not store, it sends no later one, and throws. After a part whose `type` is `error` or
     * `response.failed`, it throws `model_failed`.
     * @param {AsyncIterable<any> | Iterable<any> | ReadableStream<any>} source @param {{ type?: string | undefined }} [options]
     * @returns the concatenated text
     */
    pipe(source: AsyncIterable<any> | Iterable<any> | ReadableStream<any>, { type }?: {
        type?: string | undefined;
    }): Promise<string>;
    /** Ends the run once all its appends are acknowledged. @param {options.EndOptions} [options] */
    end({ status, reason, signal }?: options.EndOptions): Promise<void>;
    /** A run that is left without `end` was left by an exception. */
    [Symbol.asyncDispose](): Promise<void>;
}
/**
 * Whether the server wrote this event to begin, stop or end a run. Any client can append an event
 * of the same type, which means nothing for the run.
 * @param {Pick<Event, "type" | "metadata">} event
 */
export declare function isRunEvent({ type, metadata }: Pick<Event, "type" | "metadata">): boolean;
export type ChatTurn = {
    role: "user" | "assistant";
    content: string;
};
export type Draft = {
    role: ChatTurn["role"];
    content: any;
    seq: number;
    isPlaced: boolean;
    unknownSeq?: number;
};
export type SessionRecord = import("./api.js").Session;
export type Event<Payload = JsonObject> = Omit<import("./api.js").Event, "payload"> & {
    payload: Payload;
};
export type Page<Payload = JsonObject> = Omit<import("./api.js").EventPage, "events"> & {
    events: Event<Payload>[];
    created_at: string;
};
/** The handle of one session. */
export declare class Session extends Writer {
    #private;
    id: string;
    /** The client that this handle came from. */
    get client(): Starcite;
    /** Reads the session's record. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
    get(options?: options.Cancel): Promise<SessionRecord>;
    /** Updates the record, and merges metadata by key. @param {options.UpdateOptions} changes @returns {Promise<SessionRecord>} */
    update({ signal, ...changes }: options.UpdateOptions): Promise<SessionRecord>;
    /** Hides the session from lists. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
    archive(options?: options.Cancel): Promise<SessionRecord>;
    /** Shows the session in lists again. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
    unarchive(options?: options.Cancel): Promise<SessionRecord>;
    /** Closes the session to further appends. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
    close(options?: options.Cancel): Promise<SessionRecord>;
    /** Deletes the session with its events. @param {options.DeleteOptions} [options] */
    delete({ forks, signal }?: options.DeleteOptions): Promise<void>;
    /**
     * Erases the content of the events `from` to `to`, and returns the session's receipt.
     * @param {number} from @param {number} [to] @param {options.RedactOptions} [options]
     * @returns {Promise<import("./api.js").Redactions>}
     */
    redact(from: number, to?: number, { forks, createdAt, signal }?: options.RedactOptions): Promise<import("./api.js").Redactions>;
    /**
     * The receipt of the session's redactions, which reports the progress of erasure.
     * @param {options.Cancel} [options] @returns {Promise<import("./api.js").Redactions>}
     */
    redactions({ signal }?: options.Cancel): Promise<import("./api.js").Redactions>;
    /** Creates a session that starts with the events of this one. @param {options.ForkOptions} [options] */
    fork({ seq, ...options }?: options.ForkOptions): Promise<Session>;
    /**
     * Returns a page of events. With `last` or `before` it takes as many requests as the page needs.
     * @template [Payload=JsonObject] @param {options.PageOptions} [options]
     * @returns {Promise<Page<Payload>>}
     */
    events<Payload = JsonObject>(options?: options.PageOptions): Promise<Page<Payload>>;
    /**
     * The newest questions and answers, oldest first, as a model's input. An answer has all parts of
     * its run, and stands where the run began. The list begins and ends with a question.
     * @param {options.TurnOptions} [options] @returns {Promise<ChatTurn[]>}
     */
    turns(options?: options.TurnOptions): Promise<ChatTurn[]>;
    /**
     * Yields stored events, and then live ones. Reconnects without a gap, and fails if the id has been reused.
     * @template [Payload=JsonObject] @param {options.FollowOptions} [options]
     * @returns {AsyncGenerator<Event<Payload>, void, void>}
     */
    follow<Payload = JsonObject>(options?: options.FollowOptions): AsyncGenerator<Event<Payload>, void, void>;
    /**
     * Begins a run, has `work` write the answer, and ends the run: as `failed` if `work` throws, as `stopped` if a reader has
     * asked for that.
     * @template T @param {(run: Run) => Promise<T> | T} work @param {options.RunOptions} [options]
     * @returns what `work` returns; nothing if the stop has aborted it
     */
    run<T>(work: (run: Run) => Promise<T> | T, options?: options.RunOptions): Promise<T | undefined>;
    /** Begins a run that you end yourself. @param {options.RunOptions} [options] */
    begin({ key, ttlSeconds, signal, ...about }?: options.RunOptions): Promise<Run>;
    /** Requests that the active run stop. Returns whether there is one. @param {options.StopOptions} [options] */
    stop({ reason, signal }?: options.StopOptions): Promise<boolean>;
    /**
     * The payloads of the active run, from its first one to its end. With `since` those of runs that have ended after that
     * event come first: a page that has read the events up to there misses nothing.
     * @template [Payload=JsonObject] @param {options.AnswerOptions} [options]
     * @returns {AsyncGenerator<Payload, void, unknown>}
     */
    answer<Payload = JsonObject>({ since, ...options }?: options.AnswerOptions): AsyncGenerator<Payload, void, unknown>;
}
export type Change = {
    kind: string;
    session_id?: string;
    last_seq?: number;
    [member: string]: unknown;
};
/** The client of a server or a cluster. */
export declare class Starcite {
    #private;
    /**
     * With a list of one cluster's nodes, the client starts at the first, and moves on after a failure.
     * @param {string | readonly string[]} [url] the page's origin if absent @param {options.ClientOptions} [options]
     */
    constructor(url?: string | readonly string[], options?: options.ClientOptions);
    /** Aborts when the client is closed. @returns {AbortSignal} */
    get signal(): AbortSignal;
    /**
     * Forgets the token, and ends all requests and streams. They and all later calls fail with
     * `client_closed`. Call it when the user signs out.
     */
    close(): void;
    /** Returns a handle, without sending a request. @param {string} id @returns {Session} */
    session(id: string): Session;
    /** Creates a session. An id in use fails with `session_exists`. @param {options.CreateOptions} [options] */
    create(options?: options.CreateOptions): Promise<Session>;
    /**
     * Creates a session unless it exists. With `owner` and a token, another owner's session fails with `wrong_owner`.
     * @param {string} id @param {options.OpenOptions} [options]
     */
    open(id: string, options?: options.OpenOptions): Promise<Session>;
    /**
     * Yields the sessions that the token reaches. A filter that cannot be used, such as `undefined`, is an error.
     * @param {options.ListOptions} [options] @returns {AsyncGenerator<SessionRecord, void, void>}
     */
    list({ order, archived, include, limit, signal, ...filters }?: options.ListOptions): AsyncGenerator<SessionRecord, void, void>;
    /** Yields changes to all sessions, without replay: list them after each `open`. @param {options.Cancel} [options] */
    changes({ signal }?: options.Cancel): AsyncGenerator<Change, void, unknown>;
    /**
     * The changes of all sessions, at least once and in each session's order. Creates the feed unless it exists. A change is
     * acknowledged once the loop asks for the next one.
     * @template [Payload=JsonObject] @param {string} name @param {options.FeedOptions} [options]
     * @returns {AsyncGenerator<FeedChange<Payload>, void, void>}
     */
    feed<Payload = JsonObject>(name: string, options?: options.FeedOptions): AsyncGenerator<FeedChange<Payload>, void, void>;
    /** Deletes a feed, if it exists. The next `feed` with this name starts anew. @param {string} name @param {options.Cancel} [options] */
    deleteFeed(name: string, { signal }?: options.Cancel): Promise<void>;
    /** Issues a token for a user or an agent. @param {options.TokenOptions} options @returns {Promise<IssuedToken>} */
    issueToken({ signal, ...wanted }: options.TokenOptions): Promise<IssuedToken>;
}
export {};
