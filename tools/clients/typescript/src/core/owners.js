// Keeps a backend, whose token reaches every session, from mixing up its users.
/** @import * as options from "./options.js" */
/** @import { SessionRecord } from "./session.js" */
import { StarciteError, kindOf } from "./errors.js"

/** @param {any} value */
export const isOwner = value => [value?.type, value?.id].every(part => typeof part === "string")

/** @param {SessionRecord} record @param {options.Owner} owner */
export function belongsTo({ creator_principal: { tenant_id, type, id } }, owner) {
  return owner.type === type && owner.id === id && (owner.tenant_id ?? tenant_id) === tenant_id
}

/**
 * JSON omits `undefined`, and the server takes `null` for absent. The session would then belong to
 * the backend for good.
 * @param {options.Owners} owners
 */
export function checkOwners(owners) {
  const { owner, acceptedOwners = [] } = owners
  const invalid = (/** @type {string} */ message) =>
    new StarciteError("invalid_session", message, "POST /v1/sessions")
  if ("owner" in owners && !isOwner(owner)) {
    throw invalid(`\`owner\` must have the strings \`type\` and \`id\`, and is ${kindOf(owner)}`)
  }
  if (!Array.isArray(acceptedOwners) || !acceptedOwners.every(isOwner)) {
    throw invalid("`acceptedOwners` must be a list of owners, with the strings `type` and `id`")
  }
  if (!owner && acceptedOwners.length !== 0) throw invalid("`acceptedOwners` needs an `owner`")
}
