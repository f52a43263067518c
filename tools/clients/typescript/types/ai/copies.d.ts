// Do not edit: `npm run types` generates this file from src/ai/copies.js.
import type { ShowOptions } from "../../src/core/options.js";
import type { Session } from "../starcite.js";
export type Version = {
    seq: number;
    position: number;
    id: string;
    /**
     * is the same for all copies of one version, also in forks
     */
    key: string;
    /**
     * of the first event with the message's id
     */
    firstSeq: number;
    isPartial: boolean;
    /**
     * is the same for an answer and for those that were generated in its place
     */
    slot?: string;
};
export type Range = {
    from: number;
    to: number;
};
export type Wanted = {
    ids: Set<string>;
    keys: Set<string>;
};
/**
 * An `ai.message` without its content.
 * @typedef {object} Version
 * @property {number} seq
 * @property {number} position
 * @property {string} id
 * @property {string} key is the same for all copies of one version, also in forks
 * @property {number} firstSeq of the first event with the message's id
 * @property {boolean} isPartial
 * @property {string} [slot] is the same for an answer and for those that were generated in its place
 */
/** @typedef {{ from: number, to: number }} Range */
/**
 * What must be erased: the messages with `ids` in all their versions, and the versions with `keys`.
 * @typedef {{ ids: Set<string>, keys: Set<string> }} Wanted
 */
/**
 * The wanted messages, the earlier answers in their place, and the messages that they have replaced.
 * `ids` in the result names the first two kinds, and `keys` all of them.
 * @param {Session} session @param {Wanted} wanted @param {ShowOptions} options
 * @returns {Promise<Wanted & { versions: Version[] }>} the versions, oldest first
 */
export declare function findVersions(session: Session, { ids: named, keys }: Wanted, options: ShowOptions): Promise<Wanted & {
    versions: Version[];
}>;
/**
 * The events of the versions and their chunks. The order lets a retry find what an interrupted
 * redaction has left: chunks precede their message, and the named messages come last.
 * @param {Session} session @param {Version[]} versions @param {Set<string>} named
 * @param {ShowOptions} options @returns {Promise<Range[]>}
 */
export declare function findRanges(session: Session, versions: Version[], named: Set<string>, options: ShowOptions): Promise<Range[]>;
/**
 * The updates of metadata whose message is redacted, or will be.
 * @param {Session} session @param {Version[]} doomed @param {ShowOptions} options
 * @returns {Promise<Range[]>}
 */
export declare function findOrphanedUpdates(session: Session, doomed: Version[], options: ShowOptions): Promise<Range[]>;
