// Do not edit: `npm run types` generates this file from src/stores/checkpoints.js.
import type { Dumped } from "./checkpoint-values.js";
import type { NewEvent } from "./parts.js";
import type { Session } from "../starcite.js";
export type Event = {
    seq: number;
    payload: any;
};
export type Write = {
    task_id: string;
    task_path: string;
    index: number;
    channel: string;
    value: Dumped;
};
/** The changed values of a checkpoint directly precede it, in an event that readers skip until they need it. */
export declare const [VALUES, CHECKPOINT, WRITES]: [string, string, string];
/** Events that the server stores together, and the parts of those that exceed a request. */
export declare class Append {
    #private;
    /** @param {NewEvent[]} events */
    constructor(events: NewEvent[]);
    /** Returns false if the session was replaced since it had `afterSeq`, or between two requests. @param {Session} session */
    send(session: Session, afterSeq?: number): Promise<boolean>;
}
/** Reads one incarnation of a session backwards, only as far as its caller needs. */
export declare class CheckpointReader {
    #private;
    lastSeq: number;
    /** @param {Session} session */
    constructor(session: Session);
    /** The checkpoints, from the greatest id to the least. @returns {AsyncGenerator<Event, void, void>} */
    newestFirst(): AsyncGenerator<Event, void, void>;
    /** The checkpoint with this id, or else the newest. @param {string} [id] @returns {Promise<Event | undefined>} */
    find(id?: string): Promise<Event | undefined>;
    /** `newest` and `floor` for a new checkpoint with this id. @param {string} id */
    bounds(id: string): Promise<{
        newest: string;
        floor: number;
    }>;
    /** The pending writes of a checkpoint, in the order in which LangGraph applies them. @param {string} id */
    writes(id: string): Promise<Write[]>;
    /**
     * The serialized values of a checkpoint's channels, or of some.
     * @param {Event} checkpoint @param {Set<string>} [channels] @returns {Promise<[string, Dumped][]>}
     */
    values(checkpoint: Event, channels?: Set<string>): Promise<[string, Dumped][]>;
    /** The whole payload, also of an event that has parts. @param {Event} event */
    payload(event: Event): Promise<any>;
}
/**
 * For each channel that has a value, the seq of the event that holds it.
 * @param {Event} checkpoint @returns {[string, number][]}
 */
export declare function valueSeqs({ seq, payload: { changed, unchanged } }: Event): [string, number][];
