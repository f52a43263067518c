/**
 * Reads and changes a chat outside of the route.
 *
 * @import { UIMessage } from "ai"
 * @import { ChatSummary } from "./transcript.js"
 * @import { ForkOptions } from "../core/options.js"
 * @import { Session } from "../../starcite.js"
 */
import { generateId } from "ai"
import { MESSAGE_TYPE, METADATA_TYPE, notFound, readEvents } from "./entries.js"
import { withSpans } from "./history.js"
import { asJson, findDefect, withChunks } from "./messages.js"
import { isObject } from "./metadata.js"
import { Transcript, checkLast } from "./transcript.js"
import { awaitPoll } from "./turn.js"
import { StarciteError } from "../../starcite.js"

/**
 * The messages of a chat as a page shows them, with their details.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Session} session @param {{ last?: number | undefined, signal?: AbortSignal | undefined }} [options]
 * @returns {Promise<ChatSummary & { messages: Message[] }>}
 */
export async function loadMessages(session, { last = Infinity, signal } = {}) {
  checkLast(last)
  const {
    messages,
    summary,
    updates,
    activeAnswer: active,
  } = await Transcript.load(session, last, signal)
  if (active && !active.result) {
    messages[messages.length - 1] = updates.applyTo(
      await withChunks(active.start.message, active.chunks),
    )
  }
  return { ...summary, messages: /** @type {Message[]} */ (messages) }
}

/**
 * Adds a message at the end of a chat, without calling a model. Waits up to `waitMs` for the end of
 * an answer in progress. Adds nothing if the chat has a message with the same `id`.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Session} session @param {Omit<Message, "id"> & { id?: string | undefined }} message
 * @param {{ waitMs?: number | undefined, signal?: AbortSignal | undefined }} [options]
 * @returns {Promise<Message>} the stored message
 */
export async function addMessage(session, message, { waitMs = 60_000, signal } = {}) {
  const request = `POST /v1/sessions/${session.id}/append`
  const added = /** @type {Message} */ (asJson({ ...message, id: message?.id ?? generateId() }))
  const defect = (await findDefect([added])) ?? (added.parts.length === 0 && "`parts` is empty")
  if (defect) {
    const cause = `The message is not a UI message: ${defect}`
    throw new StarciteError("invalid_event", cause, request, { status: 400 })
  }
  const transcript = await Transcript.load(session, 1, signal)
  for (const deadline = Date.now() + waitMs; ; await awaitPoll()) {
    const { run, last_seq: expectedSeq } = await session.get({ signal })
    await transcript.catchUp(signal)
    const stored = added.id === message.id && (await transcript.search(added.id, signal))
    if (stored) return /** @type {Message} */ (transcript.updates.applyTo(stored.message))
    const isLate = deadline <= Date.now()
    if (run && !isLate) continue
    if (run) {
      const cause = `An answer is still in progress after ${waitMs} ms`
      throw new StarciteError("run_active", cause, request, { status: 409 })
    }
    const position = (transcript.entries.at(-1)?.position ?? -1) + 1
    const [payload] = withSpans(transcript.entries, [{ position, message: added }])
    try {
      // The start of a run takes a seq, so this append cannot fall into an answer.
      await session.append(MESSAGE_TYPE, payload, { expectedSeq, signal })
      return added
    } catch (/** @type {any} */ error) {
      if (error?.code !== "expected_seq_conflict" || error.isUnknown || isLate) throw error
    }
  }
}

/**
 * Merges top-level keys into the metadata of a message, also during an answer.
 *
 * @param {Session} session @param {string} messageId
 * @param {{ metadata: object, signal?: AbortSignal | undefined }} changes @returns {Promise<void>}
 */
export async function updateMessage(session, messageId, { metadata, signal, ...others }) {
  /** @param {string} cause */
  const invalid = cause =>
    new StarciteError("invalid_event", cause, `POST /v1/sessions/${session.id}/append`, {
      status: 400,
    })
  const [other] = Object.keys(others)
  if (other) throw invalid(`Only the \`metadata\` of a message can be updated, not \`${other}\``)
  if (!isObject(metadata)) throw invalid("`metadata` must be an object")
  const { entry } = await findMessage(session, messageId, signal)
  if (!isObject(entry.message.metadata ?? {})) {
    throw invalid(`The metadata of ${messageId} is not an object`)
  }
  const { seq } = await session.append(METADATA_TYPE, { id: messageId, metadata }, { signal })
  // A condition on the append would fail throughout an answer, so the check for a redaction follows.
  const { events } = await session.events({ cursor: entry.seq - 1, limit: 1, signal })
  if (events[0]?.type === MESSAGE_TYPE) return
  await session.redact(seq, seq, { signal })
  throw notFound(session, messageId)
}

/**
 * Creates a chat that ends with this message. It has all earlier events, including replaced versions.
 *
 * @param {Session} session @param {string} messageId
 * @param {Omit<ForkOptions, "seq" | "fork">} [options] @returns {Promise<Session>}
 */
export async function forkAtMessage(session, messageId, options = {}) {
  const { signal } = options
  const { entry, transcript } = await findMessage(session, messageId, signal)
  // Up to the next message, the events have the chunks, the status and the updates of this one.
  const wanted = { cursor: entry.seq, types: [MESSAGE_TYPE], limit: 1, signal }
  const { value: next } = await readEvents(session, wanted).next()
  return session.fork({ ...options, seq: next ? next.seq - 1 : transcript.cursor })
}

/** @param {Session} session @param {string} id @param {AbortSignal} [signal] */
async function findMessage(session, id, signal) {
  const transcript = await Transcript.load(session, 1, signal)
  const entry = await transcript.search(id, signal)
  if (!entry) throw notFound(session, id)
  return { entry, transcript }
}
