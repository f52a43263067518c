/**
 * The `owner` option of the stores. The package does not export this file.
 *
 * @import { OpenOptions } from "../core/options.js"
 * @typedef {NonNullable<OpenOptions["owner"]>} Owner
 */
/**
 * Whom a store's new sessions belong to, or a function from a chat's key to its owner.
 * @template Key
 * @typedef {Owner | ((key: Key) => Owner | PromiseLike<Owner>)} OwnerOption
 */

/**
 * @template Key @param {OwnerOption<Key> | undefined} option @param {Key} key
 * @returns {Promise<Owner | undefined>}
 */
export async function ownerOf(option, key) {
  if (typeof option !== "function") return option
  const owner = await option(key)
  // An owner cannot be added later, and deleting the user's chats would miss this one.
  if (!owner) {
    throw new TypeError(`The function \`owner\` returned ${owner} for ${JSON.stringify(key)}`)
  }
  return owner
}
