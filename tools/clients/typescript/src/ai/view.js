/**
 * Reads and writes the message list of the AI SDK's chat, and remembers which stored messages it shows.
 *
 * @import { UIMessage } from "ai"
 * @import { Transcript } from "./transcript.js"
 * @import { ChatHelpers } from "./transport.js"
 */
import { failedCallKeys, outputCallKeys, withoutResponses } from "./calls.js"
import { completesDecisions, withToolResponses } from "./messages.js"
import { Outbox } from "./outbox.js"
import { ShownQuestions } from "./questions.js"

export class ChatView {
  /** @type {ChatHelpers<any> | undefined} */ chat
  outbox = new Outbox()
  questions = new ShownQuestions()
  /** Whether the transcript has changes that the chat does not show. */
  isStale = false
  /** The seq of the newest message that the chat shows. */
  version = 0
  /** The seq of the answer that the chat streams, or whose stream it has left early. */
  streamedSeq = 0
  /** The ids of the stored messages at that version. @type {Set<string>} */ #shownIds = new Set()
  /** The calls that had failed or were interrupted at that version. @type {Set<string>} */
  #failedCalls = new Set()
  /** The page's copy of an answer, whose responses the next `show` drops. @type {UIMessage | undefined} */
  #withdrawn

  /**
   * Takes the helpers of a render, and notices what the page has changed without a request. It looks
   * at the rendered list first, because a `read` after each render would never end.
   * @param {ChatHelpers<any>} chat
   * @returns whether an unsent message is discarded, and whether an output has come after its call had ended
   */
  noteRender(chat) {
    this.chat = chat
    if (!("messages" in chat)) return { hasDiscarded: false, hasLateOutput: false }
    const rendered = Array.isArray(chat.messages) ? chat.messages : chat.messages.value
    const missing = this.outbox.unsentIds.filter(id => !findIn(rendered, id))
    if (missing.length > 0) this.#forgetRemoved()
    const discarded = new Set(missing.filter(id => !this.outbox.has(id)))
    // An unsent edit has the id of a stored question, and discarding it is no cut.
    this.questions.remove(discarded)

    const outputs = this.#failedCalls.size === 0 ? [] : rendered.flatMap(outputCallKeys)
    return {
      hasDiscarded: discarded.size > 0,
      hasLateOutput: outputs.some(key => this.#failedCalls.has(key)),
    }
  }

  /** A new chat gets the messages that the previous one has not stored. @param {ChatHelpers<any>} chat */
  attach(chat) {
    this.detach()
    this.chat = chat
    this.streamedSeq = 0
    this.questions = new ShownQuestions()
    if (!this.outbox.isEmpty) this.update(shown => this.outbox.restore(shown))
  }

  detach() {
    this.#forgetRemoved()
    this.chat = undefined
  }

  clear() {
    this.outbox = new Outbox()
    this.update(() => [])
  }

  /** Tells stored messages from those that only the page has added. @param {string} id @param {Pick<Transcript, "entries">} transcript */
  wasStored(id, { entries }) {
    if (this.#shownIds.has(id) || this.questions.has(id)) return true
    return entries.some(({ message }) => message.id === id)
  }

  /**
   * Replaces the list with the stored messages and the outbox. An answer in progress has no chunks yet.
   * @param {Transcript} transcript
   * @param {typeof withToolResponses} withResponses what stays of the page's copy of the answer
   * @returns whether the answer waits only for the outputs that this page has
   */
  show(transcript, withResponses = withToolResponses) {
    const { messages, newestSeq, activeAnswer } = transcript
    const isNew = newestSeq !== this.version
    this.isStale = false
    this.streamedSeq = 0
    this.version = newestSeq
    this.#shownIds = new Set(messages.map(({ id }) => id))
    this.#failedCalls = new Set(messages.flatMap(failedCallKeys))
    this.questions.replace(messages)
    this.outbox.prune(transcript)

    const last = structuredClone(messages.pop())
    const withdrawn = this.#withdrawn
    this.#withdrawn = undefined
    let newest = last
    this.update(shown => {
      // The user may have responded to only some of the calls so far.
      if (last && !activeAnswer) {
        newest = withResponses(last, withoutResponses(findIn(shown, last.id), withdrawn))
      }
      return this.outbox.merge(newest ? [...messages, newest] : [], shown)
    })
    return Boolean(isNew && last && newest && completesDecisions(last, newest))
  }

  /** @param {UIMessage} answer the page's copy */
  withdrawResponses(answer) {
    this.#withdrawn = structuredClone(answer)
    this.isStale = true
  }

  /**
   * Moves a message to the end, and brings back those that the AI SDK has cut off to retry it.
   * @param {UIMessage} retried @param {Transcript | undefined} transcript if it is loaded
   */
  undoCut(retried, transcript) {
    this.update(shown => {
      const kept = without(this.outbox.restore(shown), retried.id)
      const cut = transcript?.messages.filter(({ id }) => id !== retried.id && !findIn(kept, id))
      return [...kept, ...(cut ?? []), retried]
    })
    if (transcript) this.show(transcript)
    this.isStale = true
  }

  /** @param {UIMessage[]} older */
  prepend(older) {
    this.questions.prepend(older)
    this.update(shown => [...older.filter(({ id }) => !findIn(shown, id)), ...shown])
  }

  /** @param {string} id @param {UIMessage} replacement */
  replace(id, replacement) {
    this.update(shown => shown.map(message => (message.id === id ? replacement : message)))
  }

  /** @param {Set<string>} ids */
  remove(ids) {
    for (const id of ids) this.outbox.forget(id)
    this.questions.remove(ids)
    this.update(shown => shown.filter(({ id }) => !ids.has(id)))
  }

  /** The chat's copy of a message. @param {string} id */
  find(id) {
    return findIn(this.read(), id)
  }

  /** React's `messages` can be behind, so this costs a render. */
  read() {
    /** @type {UIMessage[]} */ let messages = []
    this.update(shown => (messages = shown))
    return messages
  }

  /** @param {(shown: UIMessage[]) => UIMessage[]} change */
  update(change) {
    const { chat } = this
    if (!chat) return
    if ("setMessages" in chat) chat.setMessages(change)
    else if (Array.isArray(chat.messages)) chat.messages = change(chat.messages)
    else chat.messages.value = change(chat.messages.value)
  }

  /** A later `undoCut` or `attach` could not tell a removal from a cut. */
  #forgetRemoved() {
    if (this.chat && !this.outbox.isEmpty) this.outbox.retain(this.read())
  }
}

/** @param {UIMessage[]} messages @param {string} id */
const findIn = (messages, id) => messages.findLast(message => message.id === id)

/** @param {UIMessage[]} messages @param {string} id */
const without = (messages, id) => messages.filter(message => message.id !== id)
