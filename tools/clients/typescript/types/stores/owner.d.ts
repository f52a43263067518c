// Do not edit: `npm run types` generates this file from src/stores/owner.js.
/**
 * The `owner` option of the stores. The package does not export this file.
 *
 * @import { OpenOptions } from "../../src/core/options.js"
 * @typedef {NonNullable<OpenOptions["owner"]>} Owner
 */
/**
 * Whom a store's new sessions belong to, or a function from a chat's key to its owner.
 * @template Key
 * @typedef {Owner | ((key: Key) => Owner | PromiseLike<Owner>)} OwnerOption
 */
import type { OpenOptions } from "../../src/core/options.js";
export type Owner = NonNullable<OpenOptions["owner"]>;
export type OwnerOption<Key> = Owner | ((key: Key) => Owner | PromiseLike<Owner>);
/**
 * @template Key @param {OwnerOption<Key> | undefined} option @param {Key} key
 * @returns {Promise<Owner | undefined>}
 */
export declare function ownerOf<Key>(option: OwnerOption<Key> | undefined, key: Key): Promise<Owner | undefined>;
