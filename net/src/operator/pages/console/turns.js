// Folds events into the turns of a conversation.

/** @import { Part } from "./parts.js" */
import { readChunk } from "./chunks.js"
import { readBlock, readMessage } from "./messages.js"
import { data, failure, result, string, text } from "./parts.js"

/**
 * @typedef {object} Turn
 * @property {string} role also `events` for unknown events, and `redacted`
 * @property {Part[]} parts
 * @property {SessionEvent} event the first one
 * @property {number} first seq
 * @property {number} last seq
 * @property {string} [author] if a backend wrote in another's name
 * @property {string} [task] of a sub-agent that writes into its parent's run, such as `task.7`
 * @property {string} [status] with which its run ended
 * @property {number} [position] in a chat of `starcite/ai`
 * @property {boolean} [isReplaced] by a later message at the same or an earlier position
 */

/** Clients can append these types too, but not this metadata. @param {SessionEvent} event */
export const isRunEvent = ({ type, metadata }) =>
  /^run\.(started|stop_requested|ended)$/.test(type) &&
  metadata?.starcite_run !== undefined &&
  !metadata.starcite_client

/** @param {SessionEvent} event */
export const firstSeq = event => event.first_seq ?? event.seq

/** @param {SessionEvent[]} events @param {number} [forkSeq] no turn continues past this seq */
export function foldTurns(events, forkSeq = 0) {
  const transcript = new Transcript()
  for (const event of events) {
    if (firstSeq(event) === forkSeq + 1) transcript.open.clear()
    transcript.add(event)
  }
  return transcript.turns
}

class Transcript {
  /** @type {Turn[]} */
  turns = []
  /**
   * The turns that can still grow, by writer. Several can write during a run.
   * @type {Map<unknown, Turn>}
   */
  open = new Map()

  /** @param {SessionEvent} event */
  add(event) {
    const { type, payload, actor, metadata } = event
    // A redacted event has no actor.
    if (!actor) return void this.#extend("redacted", event)
    if (isRunEvent(event)) return this.#addRunEvent(event)
    const chunk = readChunk(payload)
    if (chunk) {
      const turn = this.#extend("assistant", event)
      if (chunk.isBoundary) turn.parts.push(data("", ""))
      return chunk.parts.forEach(part => append(turn, part))
    }
    const message = readMessage(event)
    if (message) return this.#addMessage(event, message)
    const isInRun = metadata?.starcite_run !== undefined
    const words = payload.text ?? payload.delta ?? payload.content
    if (typeof words !== "string" || /^tool\.(output|result)$/.test(type)) {
      const turn = this.#extend(isInRun ? "assistant" : "events", event)
      return void turn.parts.push(...readStep(event, words))
    }
    const isUser = actor.startsWith("user:") || /user|prompt|question/.test(type)
    if (isInRun || /token|delta|chunk/.test(type) || (type === "content" && !isUser)) {
      return append(this.#extend("assistant", event), text(words))
    }
    const role = isUser ? "user" : actor.startsWith("agent:") ? "assistant" : type
    this.#addMessage(event, { role, parts: [text(words)] })
  }

  /** @param {SessionEvent} event */
  #addRunEvent(event) {
    if (event.type !== "run.ended") return
    const { run, status, reason } = event.payload
    const last = this.turns.findLast(it => it.event.metadata?.starcite_run === run && !it.task)
    if (last?.role !== "assistant" && status === "done") return
    const turn = last?.role === "assistant" ? last : this.#begin("assistant", event)
    turn.status = string(status)
    turn.last = event.seq
    if (reason && status !== "done") turn.parts.push(failure(reason))
  }

  /** @param {SessionEvent} event @param {{ role: string, parts: Part[] }} message */
  #addMessage(event, { role, parts }) {
    const { position, partial, author } = event.type === "ai.message" ? event.payload : {}
    const hasPosition = typeof position === "number"
    // `starcite/ai` stores an answer once more when it is complete.
    const isRepeated = hasPosition && role === "assistant"
    const turn = isRepeated ? this.#extend(role, event) : this.#begin(role, event)
    turn.parts = parts
    if (!partial) this.open.delete(writer(event))
    if (!hasPosition) return
    for (const other of this.turns) other.isReplaced ||= position <= (other.position ?? -1)
    Object.assign(turn, { position, author: string(author), isReplaced: false })
  }

  /** @param {string} role @param {SessionEvent} event */
  #extend(role, event) {
    const turn = this.open.get(writer(event))
    const continues = event.metadata?.starcite_run !== undefined || turn === this.turns.at(-1)
    if (turn?.role !== role || !continues) return this.#begin(role, event)
    turn.last = event.seq
    return turn
  }

  /** @param {string} role @param {SessionEvent} event @returns {Turn} */
  #begin(role, event) {
    const [first, last] = [firstSeq(event), event.seq]
    const turn = { role, parts: [], event, first, last, task: taskOf(event) }
    this.turns.push(turn)
    this.open.set(writer(event), turn)
    return turn
  }
}

/** @param {SessionEvent} event */
const taskOf = ({ type }) => /^task\.[^.]+(?=\.)/.exec(type)?.[0]

/** @param {SessionEvent} event */
const writer = event => JSON.stringify([event.actor, event.metadata?.starcite_run, taskOf(event)])

/** An event that is neither a message nor a chunk. @param {SessionEvent} event @param {unknown} words */
function readStep({ type, payload }, words) {
  if (payload.error) return [failure(payload.error)]
  if (payload.type === "function_call") return readBlock(payload)
  return [typeof words === "string" ? { ...result(words), name: type } : data(type, payload)]
}

/** Adds a streamed part to the one that it continues. @param {Turn} turn @param {Part} part */
function append({ parts }, part) {
  const { kind, name, id } = part
  if (!part.text && !name) return
  const previous =
    kind === "call" ? parts.findLast(it => it.kind === kind && it.id === id) : parts.at(-1)
  const streams = kind === "text" || kind === "reasoning" || (kind === "call" && !name)
  if (streams && previous?.kind === kind) previous.text += part.text
  // OpenAI reports one error in two events.
  else if (kind !== "error" || previous?.text !== part.text) parts.push(part)
}
