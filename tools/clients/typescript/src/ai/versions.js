/**
 * Finds the versions of messages: the edits of a question, and the answers to one question.
 *
 * @import { UIMessage } from "ai"
 * @import { Entry, MessageDetails } from "./entries.js"
 * @import { Event, Session } from "../../starcite.js"
 */
import {
  MESSAGE_TYPE,
  METADATA_TYPE,
  REDACTION_TYPE,
  entryOf,
  notFound,
  noteEnd,
} from "./entries.js"
import { readInterrupted } from "./history.js"
import { hasSameParts } from "./messages.js"
import { MetadataUpdates } from "./metadata.js"
import { isRunEvent } from "../../starcite.js"

const TYPES = [MESSAGE_TYPE, METADATA_TYPE, REDACTION_TYPE, "run.ended"]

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
export async function listVersions(session, messageId, { signal } = {}) {
  const tree = new VersionTree(session, { signal })
  await tree.catchUp()
  const current = tree.find(messageId)
  if (!current) throw notFound(session, messageId)
  return (await tree.versionsOf(current)).map(({ id, entry: { message, details } }) => {
    return { id, message: /** @type {Message} */ (message), details, isCurrent: id === current.id }
  })
}

/** All versions of a chat's messages, each under the version that preceded it. */
export class VersionTree {
  /** The versions that the chat shows. @type {Node[]} */ path = []
  /** @type {Node[]} */ #roots = []
  #updates = new MetadataUpdates()
  #cursor = 0
  /** The redactions up to this seq preceded all reads. @type {number | undefined} */ #cleanSeq
  /** @type {{ createdAt?: string, signal?: AbortSignal }} */ #options
  #session

  /** @param {Session} session @param {{ createdAt?: string, signal?: AbortSignal }} options */
  constructor(session, options) {
    this.#session = session
    this.#options = { ...options }
  }

  /** Reads the new events, or all again after a redaction. @returns {Promise<number>} a seq that it covers */
  async catchUp() {
    const { last_seq, created_at } = await this.#session.get({ signal: this.#options.signal })
    this.#options.createdAt ??= created_at
    this.#cleanSeq ??= last_seq
    for (let cursor = /** @type {number | null} */ (this.#cursor); cursor !== null;) {
      const page = await this.#session.events({
        ...this.#options,
        cursor,
        types: TYPES,
        limit: 1000,
      })
      for (const event of page.events) {
        if (event.type === REDACTION_TYPE && this.#cleanSeq < event.seq) return this.#readAgain()
        this.#apply(event)
      }
      cursor = page.next_cursor
    }
    return last_seq
  }

  /** @param {unknown} messageId */
  find(messageId) {
    return this.path.find(({ entry }) => entry.message.id === messageId)
  }

  /** Leaves out the other answers that have nothing to show. @param {Node} node */
  async versionsOf(node) {
    const versions = []
    for (const sibling of node.siblings) {
      if (sibling.entry.position !== node.entry.position) continue
      const entry = await this.#complete(sibling)
      const isShown = sibling === node || sibling.next || 0 < entry.message.parts.length
      if (isShown) versions.push({ id: sibling.id, entry })
    }
    for (const [index, { entry }] of versions.entries()) {
      entry.details = { ...entry.details, version: { number: index + 1, count: versions.length } }
      if (versions.length === 1) delete entry.details.version
    }
    return versions
  }

  /** A version, and the messages that followed it last. @param {Node} first */
  async branchOf(first) {
    const entries = []
    for (let node = /** @type {Node | undefined} */ (first); node; node = node.next) {
      for (const { id, entry } of await this.versionsOf(node)) {
        if (id === node.id) entries.push(entry)
      }
    }
    return entries
  }

  /** @param {Node} node */
  async #complete(node) {
    const entry = { ...node.entry }
    if (entry.isPartial) await readInterrupted(this.#session, entry, node.followedAt, this.#options)
    // Only the newest message can be in progress.
    const details = node.followedAt ? entry.details : node.entry.details
    return { ...entry, details, message: this.#updates.applyTo(entry.message) }
  }

  #readAgain() {
    this.path = []
    this.#roots = []
    this.#updates = new MetadataUpdates()
    this.#cursor = 0
    this.#cleanSeq = undefined
    return this.catchUp()
  }

  /** @param {Event<any>} event */
  #apply(event) {
    const newest = this.path.at(-1)
    this.#cursor = event.seq
    if (event.type === METADATA_TYPE) this.#updates.add(event)
    if (newest && isRunEvent(event)) noteEnd(newest.entry, event.payload)
    if (event.type !== MESSAGE_TYPE) return
    if (newest) newest.followedAt = event.seq
    this.#put(entryOf(this.#session, event))
  }

  /** @param {Entry} entry */
  #put(entry) {
    /** @type {Node | undefined} */ let replaced
    while (entry.position <= (this.path.at(-1)?.entry.position ?? -1)) replaced = this.path.pop()
    const parent = this.path.at(-1)
    const siblings = parent?.children ?? this.#roots
    const alike = siblings.filter(sibling => isAlike(entry, sibling.entry))
    // An edit back to an earlier text is a new version. A copy keeps the time, except in version 0.3.0.
    let node =
      alike.find(sibling => sibling.entry.details.time === entry.details.time) ??
      alike.find(sibling => sibling === replaced)
    if (node) Object.assign(node, { entry, followedAt: undefined })
    else siblings.push((node = { id: entry.seq, entry, siblings, children: [] }))
    if (parent) parent.next = node
    this.path.push(node)
  }
}

/** An answer grows under its id, and an edit keeps its id. @param {Entry} entry @param {Entry} earlier */
function isAlike({ position, message }, earlier) {
  if (position !== earlier.position || message.id !== earlier.message.id) return false
  return message.role === "assistant" || hasSameParts(message, earlier.message)
}
