/**
 * Reads and adds messages outside of the route.
 *
 * @import { UIMessage } from "ai"
 * @import { ChatSummary } from "./ai-transcript.js"
 * @import { Session } from "./starcite.js"
 */
import { generateId } from "ai"
import { MESSAGE_TYPE } from "./ai-entries.js"
import { asJson, findDefect, withChunks } from "./ai-messages.js"
import { Transcript, checkLast } from "./ai-transcript.js"
import { awaitPoll } from "./ai-turn.js"
import { StarciteError } from "./starcite.js"

/**
 * The messages of a chat as a page shows them, with their details.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Session} session @param {{ last?: number, signal?: AbortSignal }} [options]
 * @returns {Promise<ChatSummary & { messages: Message[] }>}
 */
export async function loadMessages(session, { last = Infinity, signal } = {}) {
  checkLast(last)
  const { messages, summary, activeAnswer: active } = await Transcript.load(session, last, signal)
  if (active && !active.result) {
    messages[messages.length - 1] = await withChunks(active.start.message, active.chunks)
  }
  return { ...summary, messages: /** @type {Message[]} */ (messages) }
}

/**
 * Adds a message at the end of a chat, without calling a model. Waits up to `waitMs` for the end of
 * an answer in progress. Adds nothing if the chat has a message with the same `id`.
 *
 * @template {UIMessage} [Message=UIMessage]
 * @param {Session} session @param {Omit<Message, "id"> & { id?: string }} message
 * @param {{ waitMs?: number, signal?: AbortSignal }} [options]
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
    if (stored) return /** @type {Message} */ (stored.message)
    const isLate = deadline <= Date.now()
    if (run && !isLate) continue
    if (run) {
      const cause = `An answer is still in progress after ${waitMs} ms`
      throw new StarciteError("run_active", cause, request, { status: 409 })
    }
    const position = (transcript.entries.at(-1)?.position ?? -1) + 1
    try {
      // The start of a run takes a seq, so this append cannot fall into an answer.
      await session.append(MESSAGE_TYPE, { position, message: added }, { expectedSeq, signal })
      return added
    } catch (/** @type {any} */ error) {
      if (error?.code !== "expected_seq_conflict" || error.isUnknown || isLate) throw error
    }
  }
}
