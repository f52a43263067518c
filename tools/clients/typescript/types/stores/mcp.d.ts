// Do not edit: `npm run types` generates this file from src/stores/mcp.js.
import type { OwnerOptions } from "./owner.js";
import type { Starcite } from "../starcite.js";
/**
 * The store of one MCP session. Make one for each, with its transport: some versions of the protocol's packages name streams
 * alike in all sessions, and a client would be sent the answers of another.
 *
 * It works with MCP's revisions 2025-03-26 to 2025-11-25. Revision 2026-07-28 has no resumption.
 *
 * @param {Starcite} starcite
 * @param {string} sessionId what the transport's `sessionIdGenerator` returns
 * @param {{ ttlSeconds?: number | undefined } & OwnerOptions<string>} [options] messages are kept for `ttlSeconds` after the last one
 */
export declare function createEventStore(starcite: Starcite, sessionId: string, { ttlSeconds, ...owners }?: {
    ttlSeconds?: number | undefined;
} & OwnerOptions<string>): {
    /** @param {string} streamId @param {object} message */
    storeEvent(streamId: string, message: object): Promise<string>;
    /** @param {string} eventId */
    getStreamIdForEventId(eventId: string): Promise<string | undefined>;
    /**
     * @param {string} lastEventId
     * @param {{ send: (eventId: string, message: any) => Promise<void> }} client
     */
    replayEventsAfter(lastEventId: string, { send }: {
        send: (eventId: string, message: any) => Promise<void>;
    }): Promise<string>;
};
