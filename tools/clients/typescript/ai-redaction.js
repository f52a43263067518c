/**
 * Erases a message of a chat.
 *
 * @import { Event, Session } from "./starcite.js"
 */
import { CHUNK_TYPE, MESSAGE_TYPE, Transcript } from "./ai-transcript.js"
import { StarciteError } from "./starcite.js"

/** The page size of the search for the message. */
const SEARCH_MESSAGES = 200

/**
 * Redacts a message with its chunks and its earlier versions. The messages that an edit of it has
 * replaced are redacted too, since they would otherwise return to the chat.
 *
 * @param {Session} session @param {string} messageId
 * @param {{ forks?: boolean, signal?: AbortSignal }} [options]
 * @returns the session's receipt
 */
export async function redactMessage(session, messageId, { forks, signal } = {}) {
  const { created_at: createdAt } = await session.get({ signal })
  const transcript = await Transcript.load(session, SEARCH_MESSAGES, signal)
  const find = () => transcript.entries.findIndex(({ message }) => message.id === messageId)
  while (find() <= 0 && transcript.hasOlder) await transcript.loadOlder(SEARCH_MESSAGES, signal)
  const index = find()
  const entry = transcript.entries[index]
  const request = `POST /v1/sessions/${session.id}/redact`
  if (!entry) {
    const cause = `The chat has no message ${messageId}`
    throw new StarciteError("not_found", cause, request, { status: 404 })
  }
  if (entry === transcript.activeAnswer?.start) {
    const cause = `The answer ${messageId} is still being written; stop it first`
    throw new StarciteError("run_active", cause, request, { status: 409 })
  }

  /** @type {{ from: number, to: number }[]} */ const ranges = []
  // Chunks of an interrupted answer may follow the previous message. They are that answer's text.
  let hasBegun = false
  for await (const event of eventsAfter(session, transcript.entries[index - 1]?.seq ?? 0, signal)) {
    if (event.type === MESSAGE_TYPE && entry.seq < event.seq) break
    hasBegun ||= event.type === MESSAGE_TYPE
    if (!hasBegun) continue
    const [from, last] = [event.first_seq ?? event.seq, ranges.at(-1)]
    if (last?.to === from - 1) last.to = event.seq
    else ranges.push({ from, to: event.seq })
  }
  // The newest version goes last, so that a retry still finds the message.
  const newest = ranges.findLast(({ from }) => from <= entry.seq) ?? { from: entry.seq, to: entry.seq }
  const options = { forks, createdAt, signal }
  for (const { from, to } of ranges.filter(range => range !== newest)) {
    await session.redact(from, to, options)
  }
  return session.redact(newest.from, newest.to, options)
}

/**
 * @param {Session} session @param {number | null} cursor @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<Event<any>, void, void>}
 */
async function* eventsAfter(session, cursor, signal) {
  while (cursor !== null) {
    const types = [MESSAGE_TYPE, CHUNK_TYPE]
    const page = await session.events({ cursor, types, join: "delta", signal })
    yield* page.events
    cursor = page.next_cursor
  }
}
