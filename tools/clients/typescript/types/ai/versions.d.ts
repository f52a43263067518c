// Do not edit: `npm run types` generates this file from src/ai/versions.js.
import type { UIMessage } from "ai";
import type { Entry, MessageDetails } from "./entries.js";
import type { Session } from "../starcite.js";
export type MessageVersion<Message extends UIMessage = UIMessage> = {
    /**
     * for `switchVersion`
     */
    id: number;
    message: Message;
    details: MessageDetails;
    /**
     * whether the chat shows it
     */
    isCurrent: boolean;
};
export type Node = {
    /**
     * the seq of the version's first event
     */
    id: number;
    /**
     * its newest copy
     */
    entry: Entry;
    /**
     * the seq of the `ai.message` after that copy
     */
    followedAt?: number;
    /**
     * all that have followed the same message, including this one
     */
    siblings: Node[];
    children: Node[];
    /**
     * the child that the chat showed last
     */
    next?: Node;
};
/**
 * @template {UIMessage} [Message=UIMessage]
 * @typedef {object} MessageVersion
 * @property {number} id for `switchVersion`
 * @property {Message} message
 * @property {MessageDetails} details
 * @property {boolean} isCurrent whether the chat shows it
 */
/**
 * @typedef {object} Node
 * @property {number} id the seq of the version's first event
 * @property {Entry} entry its newest copy
 * @property {number} [followedAt] the seq of the `ai.message` after that copy
 * @property {Node[]} siblings all that have followed the same message, including this one
 * @property {Node[]} children
 * @property {Node} [next] the child that the chat showed last
 */
/**
 * The versions of a message that the chat shows, oldest first. Reads all stored messages.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Session} session @param {string} messageId @param {{ signal?: AbortSignal | undefined }} [options]
 * @returns {Promise<MessageVersion<Message>[]>}
 */
export declare function listVersions<Message extends UIMessage = UIMessage>(session: Session, messageId: string, { signal }?: {
    signal?: AbortSignal | undefined;
}): Promise<MessageVersion<Message>[]>;
/** All versions of a chat's messages, each under the version that preceded it. */
export declare class VersionTree {
    #private;
    /** The versions that the chat shows. @type {Node[]} */ path: Node[];
    /** @param {Session} session @param {{ createdAt?: string, signal?: AbortSignal }} options */
    constructor(session: Session, options: {
        createdAt?: string;
        signal?: AbortSignal;
    });
    /** Reads the new events, or all again after a redaction. @returns {Promise<number>} a seq that it covers */
    catchUp(): Promise<number>;
    /** @param {unknown} messageId */
    find(messageId: unknown): Node | undefined;
    /** Leaves out the other answers that have nothing to show. @param {Node} node */
    versionsOf(node: Node): Promise<{
        id: number;
        entry: {
            position: number;
            seq: number;
            firstSeq: number;
            run?: unknown;
            actor?: string;
            isPartial: boolean;
            statusRun?: unknown;
            unfinishedSteps?: number[];
            span?: number;
            earlierSpans?: number[][];
            details: MessageDetails;
            message: UIMessage<any, import("ai").UIDataTypes, import("ai").UITools>;
        };
    }[]>;
    /** A version, and the messages that followed it last. @param {Node} first */
    branchOf(first: Node): Promise<{
        position: number;
        seq: number;
        firstSeq: number;
        run?: unknown;
        actor?: string;
        isPartial: boolean;
        statusRun?: unknown;
        unfinishedSteps?: number[];
        span?: number;
        earlierSpans?: number[][];
        details: MessageDetails;
        message: UIMessage<any, import("ai").UIDataTypes, import("ai").UITools>;
    }[]>;
}
