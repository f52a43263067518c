// Do not edit: `npm run types` generates this file from src/stores/parts.js.
import type { Session } from "../starcite.js";
export type NewEvent = {
    type: string;
    payload: Record<string, any>;
};
/** A character takes at most 3 bytes, so each part fits into a request. */
export declare const PART_LENGTH = 1000000;
/** The member of a payload that has the `id` and the `count` of its parts. */
export declare const REFERENCE = "starcite_parts";
/** Whether these events exceed the size of one request. @param {NewEvent[]} events */
export declare function isTooLarge(events: NewEvent[]): boolean;
/** @param {object} payload a result of `JSON.parse` */
export declare function isTooDeep(payload: object): boolean;
/** Divides events into as few requests as the server's limits allow. @param {NewEvent[]} events */
export declare function batches(events: NewEvent[]): Generator<NewEvent[], void, unknown>;
/** @param {string} json @param {string} partType @returns {NewEvent[]} */
export declare function partsOf(json: string, partType: string): NewEvent[];
/**
 * The parts of a payload, and an event that refers to them. That event also has the members in `kept`.
 * @param {NewEvent} event @param {string} partType @param {string[]} kept @returns {[NewEvent[], NewEvent]}
 */
export declare function split({ type, payload }: NewEvent, partType: string, kept: string[]): [NewEvent[], NewEvent];
/**
 * Restores an event's payload. The parts of two writers can alternate.
 * @param {Session} session @param {string | undefined} createdAt
 * @param {{ seq: number, payload: any }} event @param {string} partType @returns {Promise<any>}
 */
export declare function assemble(session: Session, createdAt: string | undefined, { seq, payload }: {
    seq: number;
    payload: any;
}, partType: string): Promise<any>;
