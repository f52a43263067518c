// Do not edit: `npm run types` generates this file from src/stores/claude-agent-sdk.js.
import type { OwnerOptions } from "./owner.js";
import type { Session, Starcite } from "../starcite.js";
export type SessionKey = {
    projectKey: string;
    sessionId: string;
    subpath?: string | undefined;
};
export type Entry = {
    type: string;
    uuid?: string;
    [member: string]: unknown;
};
/**
 * Keeps each transcript in a session whose id begins with `prefix`. The server deletes a transcript
 * `ttlSeconds` after its last entry.
 *
 * @param {Starcite} starcite
 * @param {{ prefix?: string | undefined, ttlSeconds?: number | undefined } & OwnerOptions<SessionKey>} [options]
 */
export declare function createSessionStore(starcite: Starcite, { prefix, ttlSeconds, ...owners }?: {
    prefix?: string | undefined;
    ttlSeconds?: number | undefined;
} & OwnerOptions<SessionKey>): {
    /** The session that holds a transcript. Sends nothing. @param {SessionKey} key @returns {Session} */
    session: (key: SessionKey) => Session;
    /** @param {SessionKey} key @param {Entry[]} entries @returns {Promise<void>} */
    append(key: SessionKey, entries: Entry[]): Promise<void>;
    /** @param {SessionKey} key @returns {Promise<Entry[] | null>} */
    load(key: SessionKey): Promise<Entry[] | null>;
    /** @param {string} projectKey @returns {Promise<{ sessionId: string, mtime: number }[]>} */
    listSessions(projectKey: string): Promise<{
        sessionId: string;
        mtime: number;
    }[]>;
    /** @param {SessionKey} key @returns {Promise<string[]>} */
    listSubkeys(key: SessionKey): Promise<string[]>;
    /** @param {SessionKey} key @returns {Promise<void>} */
    delete(key: SessionKey): Promise<void>;
};
