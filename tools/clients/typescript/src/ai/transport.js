/**
 * The page's side of a chat: sends messages to the route, and reads everything else from Starcite.
 *
 * @import { ChatRequestOptions, ChatTransport, UIMessage, UIMessageChunk } from "ai"
 * @import { Answer, ChatSummary } from "./transcript.js"
 * @import { MessageVersion } from "./versions.js"
 * @import { Starcite } from "../../starcite.js"
 */
import { isToolUIPart } from "ai"
import { CHUNK_TYPE, REDACTION_TYPE } from "./entries.js"
import { completesDecisions, withDecisions, withToolResponses } from "./messages.js"
import { Outbox } from "./outbox.js"
import { OpenCalls } from "./outputs.js"
import { ShownQuestions } from "./questions.js"
import { Queue } from "./queue.js"
import { ChatRequest, abortError, awaitSdk } from "./request.js"
import { Transcript } from "./transcript.js"
import { listVersions } from "./versions.js"
import { StarciteError } from "../../starcite.js"

/** How often a page checks whether another page has created the chat. */
const CREATION_POLL_MS = 3000
/** A run that has shown no answer for this long makes the chat busy. Most show one sooner. */
const WATCH_DELAY_MS = 200
/** The errors after which the loaded messages no longer exist. */
const GONE_CODES = ["session_deleted", "session_not_found", "resume_invalidated"]
const [FAILED_TEXT, LOST_TEXT] = ["The answer failed.", "The route stopped writing the answer."]

/**
 * @typedef {object} TransportOptions
 * @property {string | undefined} [api] the route; `/api/chat` if absent
 * @property {HeadersInit | (() => HeadersInit | PromiseLike<HeadersInit>) | undefined} [headers] for the route
 * @property {object | (() => object | PromiseLike<object>) | undefined} [body] more members for the route
 * @property {RequestCredentials | undefined} [credentials]
 * @property {typeof fetch | undefined} [fetch] sends the requests to the route
 * @property {number | undefined} [pageSize] the messages in a page of history; 50 if absent
 * @property {boolean | undefined} [queue] whether a new message waits until no run is active, instead of ending the answer
 * @property {boolean | undefined} [editOnCut] whether a new message edits the first question that the page has cut from the end
 */
/**
 * What the transport needs from a `Chat`, or from the result of `useChat` in React or Vue.
 * @template {UIMessage} Message
 * @typedef {{ sendMessage: (message?: any, options?: ChatRequestOptions) => Promise<void> } & (
 *   | { setMessages: (update: (messages: Message[]) => Message[]) => void }
 *   | { messages: Message[] | { value: Message[] } }
 * )} ChatHelpers
 */
/**
 * The route's response. With `run`, the answer is not stored yet, and `seq` is the start of its run.
 * @typedef {{ seq: number, run?: number, isStarted: boolean }} Accepted
 */
/**
 * @typedef {ChatRequestOptions & {
 *   trigger: string, chatId: string, messageId?: string | undefined, messages: UIMessage[],
 *   abortSignal?: AbortSignal | undefined
 * }} SendOptions
 */
/**
 * `queued` has the messages that wait for the end of a run, oldest first.
 * @template {UIMessage} [Message=UIMessage]
 * @typedef {ChatSummary & { isLoaded: boolean, queued: Message[] }} ChatState
 */
/** @typedef {AsyncIterator<UIMessageChunk> | Iterator<UIMessageChunk>} Chunks */

/**
 * The transport of one chat.
 * @template {UIMessage} [Message=UIMessage]
 * @implements {ChatTransport<Message>}
 */
export class StarciteChatTransport {
  #session
  #options
  #transcript
  #outbox = new Outbox()
  #queue = new Queue()
  #questions = new ShownQuestions()
  /** @type {ChatState<Message>} */
  #state = { isLoaded: false, hasOlder: false, details: {}, queued: [] }
  /** @type {Set<() => void>} */ #listeners = new Set()
  /** @type {ChatHelpers<Message> | undefined} */ #chat
  #isMounted = false
  #isLoaded = false
  #isLoading = false
  /** Whether the transcript has changes that the chat does not show. */
  #isStale = false
  /** The seq of the newest message that the chat shows. */
  #version = 0
  /** The ids of the stored messages at that version. @type {Set<string>} */ #shownIds = new Set()
  /** The seq of the answer whose stream the chat has left early. */
  #leftSeq = 0
  /** The chat's request. While it lasts, the AI SDK owns the messages. */
  #request = /** @type {ChatRequest | undefined} */ (undefined)
  /** Why the transport itself has called `sendMessage`. @type {"watch" | "dequeue" | undefined} */
  #purpose
  /** The start of the newest run that has lasted long enough to make the chat busy. */
  #watchedSeq = 0
  /** A seq in the newest run that this page has stopped. */
  #stoppedSeq = 0
  /** How many requests for the active run are under way. */
  #runSearches = 0
  /** @type {Promise<void> | undefined} */ #stopping
  /** @type {AbortController | undefined} */ #tail
  /** An error that the chat has yet to report. @type {unknown} */ #failure
  /** Why the tail has ended, for every request that waits for it. @type {unknown} */ #tailError
  /** @type {(() => void)[]} */ #waiters = []
  /** Ends the wait for the creation of the chat. */
  #pollNow = () => {}

  /**
   * Sends no request.
   * @param {Starcite} starcite @param {string} id @param {TransportOptions} [options]
   */
  constructor(starcite, id, { api = "/api/chat", pageSize = 50, ...options } = {}) {
    if (!Number.isInteger(pageSize) || pageSize < 1) {
      throw new RangeError(`\`pageSize\` must be a positive integer, not ${pageSize}`)
    }
    this.id = id
    this.#session = starcite.session(id)
    this.#options = { api, pageSize, ...options }
    this.#transcript = new Transcript(this.#session)
  }

  get #closed() {
    return this.#session.client.signal
  }

  /** Whether the newest page of history has arrived. */
  get isLoaded() {
    return this.#isLoaded
  }

  /** Whether `loadOlder` would add messages. */
  get hasOlder() {
    return this.#transcript.hasOlder
  }

  /** What the page knows besides the messages. Each change replaces the object. */
  getState = () => this.#state

  /**
   * Calls the listener after each change of the state, until the returned function is called.
   * @type {(listener: () => void) => () => void}
   */
  subscribe = listener => {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /**
   * Keeps the chat equal to the stored chat, until the returned function is called. Call it in an
   * effect, which may run after every render.
   * @param {ChatHelpers<Message>} chat @returns {() => void}
   */
  connect(chat) {
    const isNew = chat.sendMessage !== this.#chat?.sendMessage
    this.#chat = chat
    this.#isMounted = true
    if (isNew) {
      this.#leftSeq = 0
      if (this.#closed.aborted) this.#clear()
      else this.#closed.addEventListener("abort", this.#clear)
      this.#startTail()
      this.#markStale()
    }
    return () => {
      this.#isMounted = false
      // After a render, React connects again before this microtask runs.
      queueMicrotask(() => this.#releaseTail())
    }
  }

  /** Forgets the chat of a closed client. The next user of the browser must not see it. */
  #clear = () => {
    this.#tail?.abort()
    this.#request?.abort()
    this.#tail = this.#failure = undefined
    this.#transcript = new Transcript(this.#session)
    this.#outbox = new Outbox()
    this.#queue = new Queue()
    this.#isLoaded = false
    this.#updateChat(() => [])
    this.#publish()
  }

  /**
   * Takes back a queued message.
   * @param {string} messageId @returns {boolean} whether it was still queued
   */
  unqueue(messageId) {
    const wasQueued = this.#queue.remove(messageId)
    this.#publish()
    return wasQueued
  }

  /** Adds the previous page of history to the chat. */
  async loadOlder() {
    const transcript = this.#transcript
    const known = new Set(transcript.entries.map(({ message }) => message.id))
    await transcript.loadOlder(this.#options.pageSize)
    const messages = /** @type {Message[]} */ (transcript.messages)
    const firstKnown = messages.findIndex(({ id }) => known.has(id))
    const older = messages.slice(0, Math.max(0, firstKnown))
    this.#closed.throwIfAborted()
    this.#questions.prepend(older)
    this.#updateChat(shown => {
      const shownIds = new Set(shown.map(({ id }) => id))
      return [...older.filter(({ id }) => !shownIds.has(id)), ...shown]
    })
    this.#publish()
  }

  /**
   * The versions of a message, oldest first. Reads all stored messages, so call it on demand.
   * @param {string} messageId @param {{ signal?: AbortSignal | undefined }} [options]
   * @returns {Promise<MessageVersion<Message>[]>}
   */
  listVersions(messageId, options) {
    return listVersions(this.#session, messageId, options)
  }

  /**
   * Replaces a message and all later ones with a listed version and the messages that followed it.
   * Resolves when the route has stored the switch.
   * @param {string} messageId @param {number} versionId @param {ChatRequestOptions} [options]
   */
  async switchVersion(messageId, versionId, options = {}) {
    await this.#fetch({ trigger: "switch-version", messageId, versionId, messages: [] }, options)
  }

  /** For `useChat`. `connect` resumes answers, so this only retries after a failure to read. */
  async reconnectToStream() {
    if (this.#isMounted) this.#startTail()
    return null
  }

  /**
   * For `useChat`.
   * @param {SendOptions} options @returns {Promise<ReadableStream<UIMessageChunk>>}
   */
  async sendMessages(options) {
    const purpose = this.#purpose
    this.#purpose = undefined
    if (this.#closed.aborted) {
      this.#scheduleShow()
      throw this.#closed.reason
    }

    const question = this.#newQuestion(options)
    if (!question || !this.#chat) return this.#send(options, { isWatch: purpose === "watch" })
    if (purpose === "dequeue") return this.#send(options, { canWait: true })

    const cutId = this.#options.editOnCut && this.#questions.findCut(options.messages)
    if (cutId) return this.#send(this.#asEdit(options, question, cutId), {})
    if (!this.#options.queue) return this.#send(options, {})

    const isBusy = this.#request || this.#stopping || this.#isRunActive
    if (isBusy || 0 < this.#queue.messages.length) return this.#hold(options, question)
    return this.#send(options, { canWait: true })
  }

  /** The message that a request adds at the end of the chat, if any. @param {SendOptions} options */
  #newQuestion({ trigger, messageId, messages }) {
    const last = messages.at(-1)
    const isAdded = trigger === "submit-message" && messageId == null && last?.role === "user"
    return isAdded && !this.#wasStored(last.id) ? last : undefined
  }

  /**
   * The request that `sendMessage` makes for an edit, which keeps the id of its question.
   * @param {SendOptions} options @param {UIMessage} question @param {string} id
   */
  #asEdit(options, question, id) {
    const edit = /** @type {Message} */ ({ ...question, id })
    this.#updateChat(shown => shown.map(message => (message.id === question.id ? edit : message)))
    return { ...options, messageId: id, messages: [...options.messages.slice(0, -1), edit] }
  }

  /**
   * Queues a message. It leaves the chat, because the AI SDK continues only the last message.
   * @param {SendOptions} options @param {UIMessage} message @returns {Promise<never>}
   */
  async #hold(options, message) {
    const error = this.#queue.push({ message, options: requestOptionsOf(options) })
    if (error) Object.assign(this.#outbox.track(message) ?? {}, { error })
    else this.#updateChat(shown => shown.filter(({ id }) => id !== message.id))
    this.#startTail()
    this.#publish()
    this.#scheduleShow()

    await this.#request?.wait(options.abortSignal)
    throw abortError("The message is queued")
  }

  /**
   * Queues a message that another page's run has overtaken.
   * @param {SendOptions} options @param {UIMessage} message
   */
  #requeue(options, message) {
    this.#outbox.forget(message.id)
    this.#queue.unshift({ message, options: requestOptionsOf(options) })
    this.#updateChat(shown => shown.filter(({ id }) => id !== message.id))
    this.#findRun()
    this.#publish()
  }

  /**
   * @param {SendOptions} options
   * @param {{ isWatch?: boolean, canWait?: boolean }} kind
   * @returns {Promise<ReadableStream<UIMessageChunk>>}
   */
  async #send(options, { isWatch, canWait }) {
    const request = (this.#request = new ChatRequest(options.abortSignal))
    const { signal } = request
    const last = options.messages.at(-1)
    const isContinuation = last?.role === "assistant" && options.trigger !== "regenerate-message"
    const storedId = last && this.#wasStored(last.id) ? last.id : undefined
    const delivery = isWatch ? undefined : this.#outbox.track(last)
    const sender = this.#chat?.sendMessage
    /** Resolves to the seq of the answer. @type {Promise<number> | undefined} */ let started
    const onAbort = () => {
      this.#wake()
      // Unmounting aborts a request just as `stop()` does, but must not stop the model.
      queueMicrotask(() => {
        if (started && this.#isMounted && this.#chat?.sendMessage === sender) this.#stop(started)
      })
    }
    const mustWait = (/** @type {any} */ error) => canWait && error?.code === "run_active"
    /** @param {{ seq?: number, error?: Error }} outcome */
    const note = outcome => {
      if (this.#closed.aborted) return
      if (delivery && mustWait(outcome.error)) return this.#requeue(options, delivery.message)
      if (delivery) Object.assign(delivery, outcome)
      if (delivery && outcome.seq && this.#request === request) {
        this.#questions.append(delivery.message.id)
      }
      this.#publish()
    }
    const close = () => {
      signal.removeEventListener("abort", onAbort)
      if (this.#request === request) this.#request = undefined
      this.#releaseTail()
      this.#scheduleShow()
    }
    /** @param {Chunks} chunks */
    const streamOf = chunks => toStream(chunks, request, close)
    signal.addEventListener("abort", onAbort)
    this.#wake()
    this.#publish()
    try {
      this.#throwFailure()
      if (options.chatId !== this.id) {
        throw new Error(`The chat's id is ${options.chatId}, but its transport's id is ${this.id}`)
      }
      if (isWatch) {
        started = Promise.resolve(this.#watchedSeq)
        return await this.#watchRun(request)
      }
      this.#questions.retain(options.messages)
      this.#startTail()
      await this.#until(() => !this.#isLoading && !this.#stopping, signal)
      // The AI SDK may remember an unsent approval in an answer that another tab has moved past.
      const isMisdirected = isContinuation && (options.messageId ?? last.id) !== last.id
      const active = this.#transcript.activeAnswer
      const isResume = isContinuation && active?.start.seq === this.#version && !this.#leftSeq
      let answer = isResume && !isMisdirected ? active : undefined
      if (answer) started = Promise.resolve(answer.start.seq)
      else if (!isMisdirected) {
        const response = this.#post(options, { storedId, canWait })
        started = response.then(({ seq }) => seq)
        // The request outlives a stop, and only its outcome says whether the message is stored.
        started.then(
          seq => note({ seq }),
          error => note({ error }),
        )
        answer = await this.#awaitAnswer(response, signal)
        // An answer that has ended already would appear whole, and then start again.
        if (!answer?.result && !answer?.end) this.#setMessages()
      }
      if (answer) return streamOf(this.#chunks(answer, request))
      this.#isStale = true
      return streamOf([].values())
    } catch (/** @type {any} */ error) {
      if (error?.code === "forbidden_tool_output") {
        // The page only watches another user's answer. With its outputs, it would send them again.
        this.#setMessages(withDecisions)
        this.#isStale = true
        return streamOf([].values())
      }
      if (!started) note({ error })
      // The AI SDK has removed the answer that was to be regenerated, but it is still stored.
      if (options.trigger === "regenerate-message") this.#isStale = true
      await request.endWaitingCalls()
      close()
      throw mustWait(error) ? abortError("The message is queued") : error
    }
  }

  /**
   * Keeps the chat busy while a run has no answer to show, so that the page can stop it.
   * @param {ChatRequest} request @returns {Promise<never>}
   */
  async #watchRun(request) {
    const isOver = () => !this.#transcript.activeRunSeq || !!this.#transcript.activeAnswer
    await this.#until(() => isOver() || this.#request !== request, request.signal)
    if (this.#request !== request) await this.#request?.wait()
    throw abortError("The run has no answer of this request")
  }

  get #isRunActive() {
    return Boolean(this.#transcript.activeRunSeq || this.#transcript.activeAnswer)
  }

  /** Tells stored messages from those that only the page has added. @param {string} id */
  #wasStored(id) {
    if (this.#shownIds.has(id) || this.#questions.has(id)) return true
    return this.#transcript.entries.some(entry => entry.message.id === id)
  }

  /**
   * Sends the last message, and the tool responses in the message before it.
   * @param {SendOptions} options
   * @param {{ storedId?: string, canWait?: boolean }} hints `storedId` keeps the route from
   *   restoring that message after its removal
   */
  async #post({ trigger, messageId, messages, ...options }, hints) {
    const last = messages.at(-1)
    messages = messages.filter(message => message === last || !this.#outbox.has(message.id))
    if (trigger === "regenerate-message" && last?.role !== "user") {
      // No question precedes the answer, so the request names the answer itself.
      const stored = this.#transcript.messages
      messageId ??= stored[stored.findIndex(({ id }) => id === last?.id) + 1]?.id
      messages = []
    }
    const sent = messages.slice(-2).flatMap((message, index, { length }) => {
      if (message.role !== "assistant") return index === length - 1 ? [message] : []
      // An agent that announces an approved call again leaves a part that the AI SDK rejects.
      const calls = message.parts
        .filter(isToolUIPart)
        .map(call => (call.state.startsWith("input-") ? { ...call, approval: undefined } : call))
      const parts = [{ type: "step-start" }, ...calls]
      return [/** @type {UIMessage} */ ({ id: message.id, role: message.role, parts })]
    })
    return this.#fetch({ trigger, messageId, messages: sent, ...hints, canDefer: true }, options)
  }

  /** @param {object} members @param {ChatRequestOptions} options @returns {Promise<Accepted>} */
  async #fetch(members, options) {
    const { api, credentials, fetch = globalThis.fetch } = this.#options
    const own = { id: this.id, version: this.#version, ...members }
    const body = JSON.stringify({ ...(await resolve(this.#options.body)), ...options.body, ...own })
    const headers = new Headers(await resolve(this.#options.headers))
    new Headers(options.headers).forEach((value, name) => headers.set(name, value))
    headers.set("content-type", "application/json")
    // The browser may have the next user's cookie by now.
    this.#closed.throwIfAborted()
    // The request has no signal: a stop must learn whether the route has started an answer.
    const response = await fetch(api, { method: "POST", headers, body, credentials })
    const { status } = response
    const text = await response.text()
    const { seq, run, error, message } = (await new Response(text).json().catch(() => null)) ?? {}
    if (response.ok && Number.isInteger(seq)) return { seq, run, isStarted: status === 202 }
    const isOwn = typeof error === "string" && typeof message === "string"
    const cause = isOwn ? message : `The route responded with ${status}: ${text.slice(0, 200)}`
    throw new StarciteError(isOwn ? error : "route_failed", cause, `POST ${api}`, { status })
  }

  /**
   * Waits until the transcript has what the route responded.
   * @param {Promise<Accepted>} response @param {AbortSignal} [signal]
   * @returns the request's answer, unless another request has superseded it
   */
  async #awaitAnswer(response, signal) {
    let isSettled = false
    const settle = () => {
      isSettled = true
      this.#wake()
    }
    response.then(settle, settle)
    await this.#until(() => isSettled, signal)
    const { seq, run, isStarted } = await response
    if (run !== undefined) return this.#awaitRegeneration(run, seq, signal)
    const newestSeq = () => this.#transcript.entries.at(-1)?.seq ?? 0
    await this.#until(() => {
      this.#pollNow()
      return seq <= newestSeq()
    }, signal)
    const { answer } = this.#transcript
    return isStarted && answer?.start.seq === seq ? answer : undefined
  }

  /**
   * Waits for the first part of a regeneration, or for the end of its run.
   * @param {number} run @param {number} seq of the run's start @param {AbortSignal} [signal]
   */
  async #awaitRegeneration(run, seq, signal) {
    const isLater = (/** @type {{ seq: number } | undefined} */ event) => seq < (event?.seq ?? 0)
    await this.#until(
      () => [this.#transcript.answer?.start, this.#transcript.lastEnd].some(isLater),
      signal,
    )
    const { answer, lastEnd: end } = this.#transcript
    if (isLater(answer?.start)) return answer?.start.run === run ? answer : undefined
    if (end?.run !== run || end.reason === "takeover") return undefined
    if (end.status === "lost") throw new Error(LOST_TEXT)
    if (end.status !== "failed") return undefined
    if (!end.reason) throw new Error(end.errorText ?? FAILED_TEXT)
    throw new StarciteError(
      end.reason,
      `The answer failed with ${end.reason}`,
      `POST ${this.#options.api}`,
    )
  }

  /**
   * @param {Answer} answer @param {ChatRequest} request
   * @returns {AsyncGenerator<UIMessageChunk, void, void>}
   */
  async *#chunks(answer, request) {
    const { start, chunks } = answer
    const { signal } = request
    const calls = new OpenCalls()
    const isReplaced = () => this.#request !== request
    this.#leftSeq = start.seq
    yield { type: "start", messageId: start.message.id }
    for (let next = 0; !isReplaced() && (next < chunks.length || !answer.end);) {
      if (next === chunks.length) {
        await this.#until(() => next < chunks.length || !!answer.end || isReplaced(), signal)
        continue
      }
      if (request.hasWaitingCalls && !calls.isEmpty) {
        await awaitSdk()
        yield* calls.takeOutputs(this.#findShown(start.message.id))
      }
      signal.throwIfAborted()
      calls.note(chunks[next])
      // The AI SDK keeps data chunks as parts, and changes them.
      yield structuredClone(chunks[next++])
    }
    const { status = "stopped", reason } = answer.end ?? {}
    if (!isReplaced()) {
      this.#leftSeq = 0
      this.#version = (answer.result ?? start).seq
    }
    if (status === "stopped" || reason === "takeover" || isReplaced()) {
      // This reason keeps the AI SDK from continuing the answer automatically.
      yield { type: "finish", finishReason: "interrupted" }
      // Svelte's `Chat` has an AI SDK that predates this reason, and only an abort has that effect.
      if (this.#chat && !("setMessages" in this.#chat) && Array.isArray(this.#chat.messages)) {
        throw abortError("The answer was interrupted")
      }
    } else if (status === "failed") yield { type: "error", errorText: FAILED_TEXT }
    else if (status === "lost" && !answer.result) {
      yield { type: "error", errorText: LOST_TEXT }
    }
  }

  /** Stops the model. The next request waits for this. @param {Promise<number>} started */
  #stop(started) {
    if (this.#closed.aborted) return
    const stop = async (/** @type {number} */ seq) => {
      // The answer of a regeneration follows the seq that the route has named.
      this.#leftSeq = Math.max(this.#leftSeq, seq)
      this.#stoppedSeq = seq
      this.#pollNow()
      await this.#session.stop().catch(error => (this.#failure = error))
    }
    this.#stopping = started
      .then(stop, () => {})
      .finally(() => {
        this.#stopping = undefined
        this.#markStale()
      })
  }

  #startTail() {
    if (this.#tail || this.#closed.aborted) return
    this.#tailError = undefined
    const tail = (this.#tail = new AbortController())
    this.#follow(tail.signal)
      .catch(error => {
        if (tail.signal.aborted) return
        this.#failure = this.#tailError = error
        if (!GONE_CODES.includes(error.code)) return
        this.#transcript = new Transcript(this.#session)
        this.#outbox.prune({ entries: [], cursor: Infinity })
        this.#queue = new Queue()
        this.#watchedSeq = this.#stoppedSeq = 0
      })
      .finally(() => {
        if (tail.signal.aborted) return
        this.#tail = undefined
        this.#markStale()
      })
  }

  #releaseTail() {
    if (this.#isMounted || this.#request) return
    this.#closed.removeEventListener("abort", this.#clear)
    this.#tail?.abort()
    this.#tail = this.#chat = undefined
    this.#isLoaded = false
    this.#publish()
  }

  /** Loads the newest page, and applies new events. @param {AbortSignal} signal */
  async #follow(signal) {
    const { pageSize } = this.#options
    for (let isMissing = false; ; isMissing = true) {
      try {
        // A request that creates the chat needs the chunks of its answer, which a load would skip.
        if (!isMissing || !this.#request) await this.#load(signal)
        for await (const type of this.#transcript.follow(signal)) {
          if (!type || type === CHUNK_TYPE) {
            this.#wake()
            // A run may have started or ended.
            if (!type) this.#scheduleShow()
            continue
          }
          const { entries, redactedIds } = this.#transcript
          // `#show` would wait for the end of a request, and leave the text visible until then.
          if (type === REDACTION_TYPE) {
            this.#updateChat(shown => shown.filter(({ id }) => !redactedIds.has(id)))
            this.#questions.remove(redactedIds)
            // The end of a run may be among the redacted events.
            if (this.#transcript.activeRunSeq) this.#findRun()
          }
          // Another tab may have edited a message before the loaded pages.
          if (entries.length === 1) await this.#transcript.loadOlder(pageSize - 1, signal)
          this.#markStale()
        }
        return
      } catch (/** @type {any} */ error) {
        signal.throwIfAborted()
        if (error?.code !== "session_not_found" || 0 < this.#transcript.cursor) throw error
      }
      this.#isLoaded = true
      this.#isLoading = false
      if (isMissing) this.#wake()
      else this.#markStale()
      await this.#awaitPoll(signal)
    }
  }

  /** @param {AbortSignal} signal */
  async #load(signal) {
    this.#isLoading = true
    const transcript = await Transcript.load(this.#session, this.#options.pageSize, signal)
    signal.throwIfAborted()
    this.#transcript = transcript
    this.#isLoaded = true
    this.#isLoading = false
    this.#findRun()
    this.#markStale()
  }

  /** Learns of a run whose start the tail has not brought. The tail reports any failure. */
  #findRun() {
    const transcript = this.#transcript
    this.#runSearches++
    transcript
      .findRun(this.#tail?.signal)
      .catch(() => {})
      .then(() => {
        this.#runSearches--
        this.#watchedSeq = transcript.activeRunSeq ?? this.#watchedSeq
        this.#wake()
        this.#scheduleShow()
      })
  }

  /** @param {AbortSignal} signal @returns {Promise<void>} */
  #awaitPoll(signal) {
    return new Promise(resolve => {
      const poll = () => {
        clearTimeout(timer)
        signal.removeEventListener("abort", poll)
        resolve()
      }
      // The creation may have finished while the last check was in flight.
      const timer = setTimeout(poll, this.#request ? CREATION_POLL_MS / 10 : CREATION_POLL_MS)
      signal.addEventListener("abort", poll)
      this.#pollNow = poll
    })
  }

  #markStale() {
    this.#isStale = true
    this.#wake()
    // An idle chat gets its state together with its messages.
    if (this.#request) this.#publish()
    this.#scheduleShow()
  }

  #publish() {
    this.#outbox.prune(this.#transcript)
    const { summary } = this.#transcript
    const details = { ...summary.details, ...this.#outbox.details, ...this.#queue.details }
    const queued = /** @type {Message[]} */ (this.#queue.messages)
    this.#state = { ...summary, details, queued, isLoaded: this.#isLoaded }
    for (const listener of this.#listeners) listener()
  }

  /** The delay lets the AI SDK finish with a stream that has just ended. */
  #scheduleShow() {
    if (!this.#request) setTimeout(() => this.#show())
  }

  /** Shows the stored messages in an idle chat, and resumes the answer in progress. */
  #show() {
    // The AI SDK may have written a last chunk since the client was closed.
    if (this.#closed.aborted) return this.#updateChat(() => [])
    if (!this.#chat || this.#request || this.#stopping) return
    const active = this.#transcript.activeAnswer
    // After a stop, the partial answer stays as it is until the route has stored it.
    const isLeft = active?.start.seq === this.#leftSeq || active?.result
    const isDue = this.#isStale && this.#isLoaded && !isLeft
    const canContinue = isDue && this.#setMessages() && this.#tail && !this.#outbox.isBlocking
    // Unlike `resumeStream`, a request without a message keeps the earlier parts of an answer.
    if (this.#failure || canContinue) void this.#chat.sendMessage()
    else if (!this.#isRunActive) this.#sendQueued(this.#chat)
    else if (!active && this.#tail && !this.#outbox.isBlocking) this.#startWatch(this.#chat)
  }

  /** @param {ChatHelpers<Message>} chat */
  #sendQueued(chat) {
    if (!this.#isLoaded || this.#tailError || 0 < this.#runSearches) return
    const queued = this.#queue.shift()
    if (!queued) return
    this.#purpose = "dequeue"
    void chat.sendMessage(queued.message, queued.options)
  }

  /** @param {ChatHelpers<Message>} chat */
  #startWatch(chat) {
    const seq = this.#transcript.activeRunSeq ?? 0
    if (!this.#isLoaded || seq <= this.#stoppedSeq) return
    if (seq <= this.#watchedSeq) {
      this.#purpose = "watch"
      return void chat.sendMessage()
    }
    setTimeout(() => {
      this.#watchedSeq = Math.max(this.#watchedSeq, seq)
      this.#show()
    }, WATCH_DELAY_MS)
  }

  /**
   * @param {typeof withToolResponses} withResponses what stays of the page's copy of the answer
   * @returns whether the answer is in progress, or waits only for this page's outputs
   */
  #setMessages(withResponses = withToolResponses) {
    const { messages, entries, activeAnswer } = this.#transcript
    const version = entries.at(-1)?.seq ?? 0
    const isNew = version !== this.#version
    this.#isStale = false
    this.#leftSeq = 0
    this.#version = version
    this.#shownIds = new Set(messages.map(({ id }) => id))
    this.#questions.replace(messages)
    this.#outbox.prune(this.#transcript)
    const last = structuredClone(messages.pop())
    let newest = last
    this.#updateChat(shown => {
      // The user may have responded to only some of the calls so far.
      if (last && !activeAnswer) {
        newest = withResponses(
          last,
          shown.find(({ id }) => id === last.id),
        )
      }
      return /** @type {Message[]} */ (
        this.#outbox.merge(newest ? [...messages, newest] : [], shown)
      )
    })
    this.#publish()
    return Boolean(activeAnswer || (isNew && last && newest && completesDecisions(last, newest)))
  }

  /** The chat's copy of a message. @param {string} messageId @returns {Message | undefined} */
  #findShown(messageId) {
    let found
    this.#updateChat(shown => {
      found = shown.findLast(({ id }) => id === messageId)
      return shown
    })
    return found
  }

  /** @param {(shown: Message[]) => Message[]} update */
  #updateChat(update) {
    const chat = this.#chat
    if (!chat) return
    if ("setMessages" in chat) chat.setMessages(update)
    else if (Array.isArray(chat.messages)) chat.messages = update(chat.messages)
    else chat.messages.value = update(chat.messages.value)
  }

  /** @param {() => boolean} condition @param {AbortSignal} [signal] */
  async #until(condition, signal) {
    for (;;) {
      signal?.throwIfAborted()
      this.#throwFailure()
      if (condition()) return
      if (this.#tailError) throw this.#tailError
      await new Promise(resolve => this.#waiters.push(() => resolve(undefined)))
    }
  }

  #wake() {
    for (const wake of this.#waiters.splice(0)) wake()
  }

  #throwFailure() {
    const failure = this.#failure
    this.#failure = undefined
    if (failure) throw failure
  }
}

/**
 * Reads no chunk ahead, so the stream closes only when the AI SDK has taken its last chunk.
 * @param {Chunks} chunks @param {ChatRequest} request @param {() => void} onClose
 * @returns {ReadableStream<UIMessageChunk>}
 */
function toStream(chunks, request, onClose) {
  /** @param {ReadableStreamDefaultController<UIMessageChunk>} controller */
  const pull = async controller => {
    try {
      const { done, value } = await chunks.next()
      // The AI SDK reads nothing after an error.
      if (done || value.type === "error") await request.endWaitingCalls()
      if (!done) return controller.enqueue(value)
      controller.close()
    } catch (error) {
      await request.endWaitingCalls()
      controller.error(error)
    }
    onClose()
  }
  const cancel = () => {
    void request.endWaitingCalls()
    onClose()
  }
  return new ReadableStream({ pull, cancel }, { highWaterMark: 0 })
}

/** @param {SendOptions} options @returns {ChatRequestOptions} */
const requestOptionsOf = ({ headers, body, metadata }) => ({ headers, body, metadata })

/** @template T @param {T | (() => T | PromiseLike<T>)} value @returns {Promise<T>} */
async function resolve(value) {
  return value instanceof Function ? value() : value
}
