/**
 * Switches a chat to another version of a message. The route stores copies of that version and of the
 * messages that followed it, so readers need no further rule.
 *
 * @import { Body } from "./route.js"
 * @import { Options } from "./turn.js"
 * @import { Run, Session } from "../../starcite.js"
 */
import { MESSAGE_TYPE } from "./entries.js"
import { withSpans } from "./history.js"
import { ROUNDS_MAX, changed, checkShown, copyOf, endOnError, invalid, isReplaced } from "./turn.js"
import { VersionTree } from "./versions.js"
import { batches } from "../stores/parts.js"

/**
 * @param {Session} session @param {Body} body @param {Options} options
 * @returns {Promise<number>} the seq of the newest message
 */
export async function switchVersion(session, body, { ttlSeconds, access }) {
  if (
    typeof body.messageId !== "string" ||
    ![body.versionId, body.version].every(Number.isInteger)
  ) {
    throw invalid(
      "A switch needs a `messageId`, the `versionId` of a listed version, and `version`",
    )
  }
  const tree = new VersionTree(session, { createdAt: await access.check() })
  await tree.catchUp()
  // A request that will be refused must not end the answer in progress.
  if (!findMissing(tree, body)) return newestSeq(tree)
  const run = await session.begin({ takeover: true, ttlSeconds })
  try {
    await endOnError(run, () => storeBranch(run, tree, body))
  } catch (error) {
    throw isReplaced(error)
      ? changed("Another request has changed the chat during the switch")
      : error
  }
  await run.end().catch(error => {
    if (!isReplaced(error)) throw error
  })
  return newestSeq(tree)
}

/**
 * A run does not lock out a redaction, so each batch is stored only if no event has arrived since
 * the route read its messages.
 * @param {Run} run @param {VersionTree} tree @param {Body} body
 */
async function storeBranch(run, tree, body) {
  for (let conflicts = 0; ;) {
    const expectedSeq = await tree.catchUp()
    const missing = findMissing(tree, body)
    if (!missing) return
    const copies = (await tree.branchOf(missing)).map(entry => copyOf(entry, entry.message))
    const payloads = withSpans(
      tree.path.map(({ entry }) => entry),
      copies,
    )
    const events = payloads.map(payload => ({ type: MESSAGE_TYPE, payload }))
    const [batch] = batches(events)
    // The server explains why a message fits into no batch.
    await run
      .appendBatch(batch.length === 0 ? [events[0]] : batch, { expectedSeq })
      .catch(error => {
        if (error?.code !== "expected_seq_conflict" || ++conflicts === ROUNDS_MAX) throw error
      })
  }
}

/**
 * The first message of the requested branch that the chat does not show.
 * @param {VersionTree} tree @param {Body} body
 */
function findMissing(tree, body) {
  const { path } = tree
  // A large branch takes several batches, and a repeated request completes it.
  if (path.some(({ id }) => id === body.versionId)) return path.at(-1)?.next
  const current = tree.find(body.messageId)
  if (!current) throw changed(`The message ${body.messageId} has left the chat`)
  const wanted = current.siblings.find(({ id }) => id === body.versionId)
  if (wanted?.entry.position !== current.entry.position) {
    throw changed(
      `The message ${body.messageId} has no version ${body.versionId}; list its versions again`,
    )
  }
  checkShown(
    path.slice(path.indexOf(current)).map(({ entry }) => entry),
    body,
  )
  return wanted
}

/** @param {VersionTree} tree */
const newestSeq = ({ path }) => path.at(-1)?.entry.seq ?? 0
