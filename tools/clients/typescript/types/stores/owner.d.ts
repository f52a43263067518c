// Do not edit: `npm run types` generates this file from src/stores/owner.js.
/**
 * The options `owner` and `acceptedOwners` of the stores. The package does not export this file.
 *
 * @import { Owner, Owners } from "../../src/core/options.js"
 * @import { Session, SessionRecord, Starcite } from "../starcite.js"
 */
/**
 * `owner` is whom a store's sessions belong to, or a function from a chat's key to its owner. The
 * store also uses the existing sessions of `acceptedOwners`, and no others.
 * @template Key
 * @typedef {{ owner?: Owner | ((key: Key) => Owner | PromiseLike<Owner>), acceptedOwners?: readonly Owner[] | undefined }} OwnerOptions
 */
import type { Owner, Owners } from "../../src/core/options.js";
import type { Session, SessionRecord, Starcite } from "../starcite.js";
export type OwnerOptions<Key> = {
    owner?: Owner | ((key: Key) => Owner | PromiseLike<Owner>);
    acceptedOwners?: readonly Owner[] | undefined;
};
/**
 * Keeps a store to its owner's sessions. It remembers no result, since another owner can reuse an
 * id, and a function can return another user for each request.
 * @template Key
 */
export declare class Ownership<Key> {
    #private;
    /** @param {Starcite} starcite @param {OwnerOptions<Key>} options */
    constructor(starcite: Starcite, options: OwnerOptions<Key>);
    /** The options of `open` for a chat. @param {Key} key @returns {Promise<Owners>} */
    of(key: Key): Promise<Owners>;
    /** The options of `create` for a chat. @param {Key} key @returns {Promise<{ owner?: Owner }>} */
    ofNew(key: Key): Promise<{
        owner?: Owner;
    }>;
    /** Reads a chat's record. Fails with `wrong_owner` for another owner's. @param {Session} session @param {Key} key @param {AbortSignal} [signal] */
    get(session: Session, key: Key, signal?: AbortSignal): Promise<{
        archived: boolean;
        closed?: boolean;
        content_type?: string;
        created_at: string;
        creator_principal: import("../api.js").components["schemas"]["Principal"];
        expires_at?: string;
        forked_from?: import("../api.js").components["schemas"]["ForkOrigin"];
        id: string;
        importing?: boolean;
        last_event?: import("../api.js").components["schemas"]["Event"];
        last_event_at?: string;
        last_seq: number;
        metadata: import("../api.js").components["schemas"]["JsonObject"];
        run?: import("../api.js").components["schemas"]["ActiveRun"];
        tenant_id: string;
        title: string | null;
        updated_at: string;
        version: number;
    }>;
    /**
     * Fails with `wrong_owner` for another owner's session. Returns false if it has found none.
     * @param {Session} session @param {Key} key
     */
    check(session: Session, key: Key): Promise<boolean>;
    /** Whether a list may show this session. @param {SessionRecord} record @param {Key} key */
    accepts(record: SessionRecord, key: Key): Promise<boolean>;
    /** The filter with which the server omits the sessions that `accepts` would refuse. @returns {{ owner?: Owner }} */
    get filter(): {
        owner?: Owner;
    };
}
