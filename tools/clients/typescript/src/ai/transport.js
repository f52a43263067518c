/**
 * The page's side of a chat: sends messages to the route, and reads everything else from Starcite.
 *
 * The transport is in one of two states. During a request, the AI SDK owns the messages: the request
 * posts to the route, streams an answer, or only keeps the chat busy. Without one, the transport
 * shows the stored chat, and decides whether to start a request itself.
 *
 * @import { ChatRequestOptions, ChatTransport, UIMessage, UIMessageChunk } from "ai"
 * @import { Accepted, Hints } from "./post.js"
 * @import { Queued } from "./queue.js"
 * @import { Answer, ChatSummary } from "./transcript.js"
 * @import { MessageVersion } from "./versions.js"
 * @import { Starcite } from "../../starcite.js"
 */
import { abortError, reasonOf, throwIfAborted } from "../core/signals.js"
import { hasUnsentResponses, isAnswered, openCallKeys, shownCallKeys } from "./calls.js"
import { hasSameParts, withDecisions } from "./messages.js"
import { RouteClient, isRefusal } from "./post.js"
import { Queue } from "./queue.js"
import { ChatRequest } from "./request.js"
import { Resend } from "./resend.js"
import { stopRun } from "./stop.js"
import { awaitAnswer, chunksOf, toStream } from "./stream.js"
import { ChatTail } from "./tail.js"
import { listVersions } from "./versions.js"
import { ChatView } from "./view.js"

/** A run without an answer, or a stop without a response, makes the chat busy after this time. Most take less. */
const BUSY_DELAY_MS = 200

/**
 * @typedef {object} TransportOptions
 * @property {string | undefined} [api] the route; `/api/chat` if absent
 * @property {HeadersInit | (() => HeadersInit | PromiseLike<HeadersInit>) | undefined} [headers] for the route
 * @property {object | (() => object | PromiseLike<object>) | undefined} [body] more members for the route
 * @property {RequestCredentials | undefined} [credentials]
 * @property {typeof fetch | undefined} [fetch] sends the requests to the route
 * @property {number | undefined} [pageSize] the messages in a page of history; 50 if absent
 * @property {boolean | undefined} [queue] whether a new message waits until the answer is complete, instead of ending it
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
 * @typedef {ChatRequestOptions & {
 *   trigger: string, chatId: string, messageId?: string | undefined, messages: UIMessage[],
 *   abortSignal?: AbortSignal | undefined, isCut?: boolean
 * }} SendOptions
 */
/**
 * `queued` has the messages that wait for the end of an answer, oldest first.
 * @template {UIMessage} [Message=UIMessage]
 * @typedef {ChatSummary & { isLoaded: boolean, queued: Message[] }} ChatState
 */

/**
 * The transport of one chat.
 * @template {UIMessage} [Message=UIMessage]
 * @implements {ChatTransport<Message>}
 */
export class StarciteChatTransport {
  #session
  #options
  #tail
  #route
  #view = new ChatView()
  #queue = new Queue()
  #resend = new Resend()
  /** @type {ChatState<Message>} */
  #state = { isLoaded: false, hasOlder: false, details: {}, queued: [] }
  /** @type {Set<() => void>} */ #listeners = new Set()
  #isMounted = false
  /** @type {ChatRequest | undefined} */ #request
  /**
   * Serves the call of `sendMessage` that the transport itself is making.
   * @type {((options: SendOptions) => Promise<ReadableStream<UIMessageChunk>>) | undefined}
   */
  #ownCall
  /** The newest post whose outcome is unknown. It outlives its request. @type {Promise<unknown> | undefined} */
  #posting
  /** The stop that the server has yet to confirm. @type {{ done: Promise<void>, isSlow: boolean } | undefined} */
  #stop
  /** The failure of a stop, which the chat has yet to report. @type {unknown} */ #stopError
  /** A seq in the newest run that this page has stopped. */
  #stoppedSeq = 0
  /** The start of the newest run that has lasted long enough to make the chat busy. */
  #watchedSeq = 0
  /** The tail's cursor when the page sent the last message that the route told to wait. */
  #refusedCursor = -1
  /** Whether the AI SDK may have ignored a response to a call, because a call has not ended normally. */
  #mayHaveResponses = false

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
    this.#tail = new ChatTail(this.#session, pageSize, {
      hasRequest: () => this.#request !== undefined,
      onChange: () => this.#markStale(),
      onActivity: () => this.#scheduleIdle(),
      // The text must not stay visible until the end of a request.
      onRedaction: ids => this.#view.remove(ids),
      onGone: () => this.#forgetChat(),
    })
    this.#route = new RouteClient(this.#session, this.#tail, this.#options)
  }

  /** Vue wraps no object with a tag of its own in a proxy, which could not read private members. @internal */
  get [Symbol.toStringTag]() {
    return "StarciteChatTransport"
  }

  /** Whether the newest page of history has arrived. */
  get isLoaded() {
    return this.#tail.isLoaded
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
   * For `sendAutomaticallyWhen`: whether this page has added an approval or a tool's output to the
   * newest answer, and no call lacks one. The outputs of the route's own tools do not count.
   * @type {(chat: { messages: UIMessage[] }) => boolean}
   */
  shouldContinue = ({ messages }) => this.#findResponded(messages) !== undefined

  /**
   * Keeps the chat equal to the stored chat, until the returned function is called. Call it in an
   * effect, which may run after every render.
   * @param {ChatHelpers<Message>} chat @returns {() => void}
   */
  connect(chat) {
    this.#isMounted = true
    if (chat.sendMessage === this.#view.chat?.sendMessage) {
      const { hasDiscarded, hasLateOutput } = this.#view.noteRender(chat)
      // The route takes no output for a call that has ended, so the page must not show one.
      if (hasDiscarded || (hasLateOutput && !this.#request)) this.#markStale()
      if (hasDiscarded) this.#publish()
    } else {
      // This page must not act on what was true when the last one left.
      if (!this.#tail.isActive && !this.#request) this.#tail.clear()
      this.#view.attach(chat)
      if (this.#closed.aborted) this.#clear()
      else this.#closed.addEventListener("abort", this.#clear)
      globalThis.document?.addEventListener?.("visibilitychange", this.#onVisibilityChange)
      this.#tail.start()
      this.#markStale()
    }
    return () => {
      this.#isMounted = false
      // After a render, React connects again before this microtask runs.
      queueMicrotask(() => this.#release())
    }
  }

  /**
   * Takes back a queued message.
   * @param {string} messageId @returns {boolean} whether it was still queued
   */
  unqueue(messageId) {
    const wasQueued = this.#queue.remove(messageId)
    this.#publish()
    this.#scheduleIdle()
    return wasQueued
  }

  /** Adds the previous page of history to the chat. */
  async loadOlder() {
    const transcript = this.#transcript
    const known = new Set(transcript.entries.map(({ message }) => message.id))
    await transcript.loadOlder(this.#options.pageSize)
    throwIfAborted(this.#closed)

    const { messages } = transcript
    const firstKnown = messages.findIndex(({ id }) => known.has(id))
    this.#view.prepend(messages.slice(0, Math.max(0, firstKnown)))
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
    const { version } = this.#view
    const members = { trigger: "switch-version", messageId, versionId, version, messages: [] }
    await this.#route.send(members, options)
  }

  /** For `useChat`. `connect` resumes answers, so this only retries after a failure to read. */
  async reconnectToStream() {
    if (this.#isMounted) this.#tail.start()
    return null
  }

  /**
   * For `useChat`.
   * @param {SendOptions} options @returns {Promise<ReadableStream<UIMessageChunk>>}
   */
  async sendMessages(options) {
    const ownCall = this.#ownCall
    this.#ownCall = undefined
    if (this.#closed.aborted) {
      this.#scheduleIdle()
      throw reasonOf(this.#closed)
    }
    if (ownCall) return ownCall(options)

    const last = options.messages.at(-1)
    if (last?.role === "user") return this.#sendQuestion(options, last)
    if (last?.role === "assistant" && options.trigger !== "regenerate-message") {
      return this.#continueAnswer(options, last)
    }
    return this.#send(options)
  }

  get #closed() {
    return this.#session.client.signal
  }

  get #transcript() {
    return this.#tail.transcript
  }

  // What the page's calls mean

  /** A new message, a retry, an edit or a regeneration. @param {SendOptions} options @param {UIMessage} question */
  #sendQuestion(options, question) {
    const view = this.#view
    const { trigger, messageId, messages } = options
    const unsent = view.outbox.findUnsent(question.id)
    const isRetry = unsent !== undefined && hasSameParts(unsent.message, question)
    const responded = isRetry && trigger === "submit-message" && this.#findResponded(messages)
    if (responded) return this.#continueBeforeUnsent(options, responded)

    const isAdded = trigger === "submit-message" && messageId == null
    // The tail may have brought a retried message that the page still shows as unsent.
    const isLate = (/** @type {UIMessage} */ stored) => isRetry && hasSameParts(stored, question)
    const entries = this.#transcript.entries.filter(({ message }) => !isLate(message))
    const isNew = (isAdded || unsent) && !view.wasStored(question.id, { entries })
    if (!isNew || !view.chat) return this.#send({ ...options, isCut: isRetry && unsent.isCut })

    const cutId = !unsent && view.questions.findCut(messages)
    if (cutId) {
      // The request that `sendMessage` makes for an edit, which keeps the id of its question.
      const edit = { ...question, id: cutId }
      view.replace(question.id, edit)
      return this.#send({
        ...options,
        isCut: true,
        messageId: cutId,
        messages: [...messages.slice(0, -1), edit],
      })
    }

    const { headers, body, metadata } = options
    const seenCalls = isRetry ? unsent.seenCalls : shownCallKeys(messages)
    const firstVersion = unsent?.firstVersion
    const queued = {
      message: question,
      options: { headers, body, metadata },
      seenCalls,
      firstVersion,
    }
    const isBusy = this.#request || this.#posting || this.#stop || this.#tail.isRunActive
    if (this.#options.queue && (isBusy || !this.#queue.isEmpty)) {
      if (unsent) this.#undoCut(question)
      return this.#hold(queued, options.abortSignal)
    }

    // The route must get the version that the user saw, which `#undoCut` would advance.
    const stream = this.#send(options, this.#options.queue ? queued : undefined)
    if (unsent) this.#undoCut(question)
    return stream
  }

  /** The AI SDK removes all messages after one that it retries. @param {UIMessage} retried */
  #undoCut(retried) {
    this.#view.undoCut(retried, this.isLoaded ? this.#transcript : undefined)
    if (this.#request) this.#request.isRepaintDue = true
  }

  /** @param {SendOptions} options @param {UIMessage} answer the page's copy */
  #continueAnswer(options, answer) {
    const view = this.#view
    const active = this.#transcript.activeAnswer
    // The AI SDK may remember an unsent approval in an answer that another tab has moved past.
    if ((options.messageId ?? answer.id) !== answer.id) {
      return this.#occupy(options, () => undefined)
    }
    // Another tab has continued the answer first.
    const isShown = active?.start.seq === view.version && !view.streamedSeq && !this.#stop
    return isShown ? this.#occupy(options, () => active) : this.#send(options)
  }

  /** Sends the responses to an answer, and not the unsent messages after it. @param {SendOptions} options @param {UIMessage} answer */
  #continueBeforeUnsent(options, answer) {
    const messages = options.messages.slice(0, options.messages.indexOf(answer) + 1)
    const continuation = { ...options, messages, messageId: answer.id }
    if (options.messageId === answer.id) return this.#send(continuation)

    // The AI SDK would add the chunks to another message, so the answer appears when it is complete.
    return this.#occupy(options, async request => {
      const accepted = await this.#post(continuation, request)
      await awaitAnswer(this.#tail, accepted, request.signal, this.#route.request)
      throw abortError("The answer continues without a stream")
    })
  }

  /** The page's copy of the newest answer, if the page can continue it. @param {UIMessage[]} messages */
  #findResponded(messages) {
    const copy = messages.findLast(({ id }) => !this.#view.outbox.findUnsent(id))
    return copy && hasUnsentResponses(copy, this.#transcript) ? copy : undefined
  }

  // Requests

  /**
   * Makes the chat busy, and streams the answer that `findAnswer` returns, if any.
   * @param {SendOptions} options
   * @param {(request: ChatRequest) => Answer | void | Promise<Answer | void>} findAnswer
   * @returns {Promise<ReadableStream<UIMessageChunk>>}
   */
  async #occupy(options, findAnswer) {
    const view = this.#view
    const request = new ChatRequest(options.abortSignal)
    const replaced = this.#request
    if (replaced) replaced.isReplaced = true
    this.#request = request

    const sender = view.chat?.sendMessage
    const onAbort = () => {
      const { streamedSeq } = view
      this.#tail.wake()
      // Unmounting aborts a request just as `stop()` does, but must not stop the model.
      queueMicrotask(() => {
        const isStop = this.#isMounted && view.chat?.sendMessage === sender
        if (!isStop || this.#closed.aborted) return
        this.#cancelContinuation()
        if (request.runSeq) this.#stopRun(request.runSeq, streamedSeq)
      })
    }
    const close = () => {
      request.signal.removeEventListener("abort", onAbort)
      if (this.#request === request) this.#request = undefined
      this.#release()
      this.#scheduleIdle()
    }
    request.signal.addEventListener("abort", onAbort)
    this.#tail.wake()

    try {
      const answer = await findAnswer(request)
      if (request.isReplaced) {
        // The end of this call would make the chat `ready` during the newer request.
        await this.#request?.wait()
        throw abortError("A newer request has replaced this one")
      }
      if (answer) {
        request.runSeq = answer.start.seq
        return toStream(chunksOf(answer, request, this.#tail, view), request, close)
      }
      view.isStale = true
      return toStream([].values(), request, close)
    } catch (error) {
      // The AI SDK may have cut the list for an edit or a regeneration that has not happened.
      view.isStale = true
      this.#mayHaveResponses = true
      await request.endWaitingCalls()
      close()
      throw error
    }
  }

  /**
   * Posts to the route, and streams the answer.
   * @param {SendOptions} options @param {Queued} [queued] the message, if it can wait in the queue
   */
  #send(options, queued) {
    return this.#occupy(options, async request => {
      try {
        const accepted = await this.#post(options, request, queued)
        const answer = await awaitAnswer(this.#tail, accepted, request.signal, this.#route.request)
        // An answer that has ended already would appear whole, and then start again.
        if (!answer?.result && !answer?.end && !request.isReplaced) this.#show()
        return answer
      } catch (/** @type {any} */ error) {
        if (error?.code !== "forbidden_tool_output") throw error
        // The page only watches another user's answer. With its outputs, it would send them again.
        this.#show(withDecisions)
      }
    })
  }

  /**
   * Posts after the page's earlier posts and stops. The post outlives a stop and an unmount, and only
   * its outcome says whether the message is stored.
   * @param {SendOptions} options @param {ChatRequest} request @param {Queued} [queued]
   * @returns {Promise<Accepted>} rejects as soon as the request aborts
   */
  async #post(options, request, queued) {
    const [view, tail] = [this.#view, this.#tail]
    const last = options.messages.at(-1)
    const messages = options.messages.filter(one => one === last || !view.outbox.has(one.id))
    const storedId = last && view.wasStored(last.id, this.#transcript) ? last.id : undefined
    const unsent = last && view.outbox.findUnsent(last.id)
    const { firstVersion } = queued ?? unsent ?? {}
    const hints = {
      version: view.version,
      firstVersion,
      storedId,
      isCut: options.isCut || undefined,
    }
    const isNamed = options.trigger === "regenerate-message" || options.messageId != null
    const isDeliberate = isNamed && last?.role === "user" && !unsent
    const delivery = view.outbox.track(last, queued?.seenCalls)
    if (delivery) {
      delivery.isCut = options.isCut
      delivery.firstVersion = firstVersion ?? view.version
    }
    const earlier = [this.#posting, this.#stop?.done]
    view.questions.retain(options.messages)

    const post = async () => {
      if (options.chatId !== this.id) {
        throw new Error(`The chat's id is ${options.chatId}, but its transport's id is ${this.id}`)
      }
      tail.start()
      await Promise.all(earlier)
      await tail.until(() => !tail.isLoading || request.signal.aborted)
      if (isDeliberate) this.#noteShown(last, hints)
      const sent = { ...options, messages }
      return queued ? this.#postOrRequeue(sent, hints, queued) : this.#route.post(sent, hints)
    }
    const accepted = post()
    const recorded = accepted.then(
      ({ seq, isStarted }) => {
        this.#resend.cancel()
        if (delivery) delivery.seq = seq
        if (delivery && this.#request === request) view.questions.append(delivery.message.id)
        return isStarted ? seq : undefined
      },
      error => {
        if (delivery) delivery.error = error
        else if (isRefusal(error)) this.#resend.cancel("refused")
        else if (this.#isMounted) this.#resend.schedule(options, () => this.#scheduleIdle())
        return undefined
      },
    )
    const posting = recorded.then(() => {
      if (this.#posting === posting) this.#posting = undefined
      this.#publish()
      this.#scheduleIdle()
    })
    this.#posting = posting
    request.runSeq = recorded
    this.#publish()

    await tail.race(() => request.signal.aborted, posting)
    throwIfAborted(request.signal)
    return accepted
  }

  /**
   * The route must not take a regeneration for a repetition. The page can show a question before its
   * stored copy: one that it has just sent, or one in the history from its server.
   * @param {UIMessage} question @param {Hints} hints
   */
  #noteShown(question, hints) {
    const stored = this.#transcript.entries.find(({ message }) => message.id === question.id)
    if (!stored || !hasSameParts(stored.message, question)) return
    hints.storedId = question.id
    hints.version = Math.max(hints.version, stored.seq)
  }

  // The queue

  /**
   * Queues a message. It leaves the chat, because the AI SDK continues only the last message.
   * @param {Queued} queued @param {AbortSignal | undefined} signal @returns {Promise<never>}
   */
  async #hold(queued, signal) {
    const { message, seenCalls, firstVersion } = queued
    const error = this.#queue.push(queued)
    if (error) {
      Object.assign(this.#view.outbox.track(message, seenCalls) ?? {}, { error, firstVersion })
    } else this.#view.remove(new Set([message.id]))
    this.#tail.start()
    this.#publish()
    this.#scheduleIdle()

    await this.#request?.wait(signal)
    throw abortError("The message is queued")
  }

  /**
   * Posts a message, or returns it to the queue if it would end an answer or an unseen tool call.
   * @param {SendOptions} options @param {Hints} hints @param {Queued} queued
   */
  async #postOrRequeue(options, hints, queued) {
    const { cursor, newestSeq: seenSeq } = this.#transcript
    if (this.#queue.mayEnd(this.#openCalls, queued)) {
      try {
        return await this.#route.post(options, { ...hints, canWait: true, seenSeq })
      } catch (/** @type {any} */ error) {
        if (error?.code !== "run_active") throw error
      }
      // A proxy may have repeated the request, and its first copy may have stored the message.
      queued.firstVersion ??= hints.version
      this.#refusedCursor = cursor
      if (this.#tail.isActive) this.#tail.findRun()
    }

    throwIfAborted(this.#closed)
    this.#queue.unshift(queued)
    this.#view.remove(new Set([queued.message.id]))
    throw abortError("The message is queued")
  }

  get #openCalls() {
    return openCallKeys(this.#transcript.entries.at(-1)?.message)
  }

  #sendQueued() {
    // The cause of a refusal is in an event that the tail had not brought.
    const isInformed = this.#tail.isCurrent && this.#transcript.cursor > this.#refusedCursor
    if (!isInformed || !this.#queue.mayEnd(this.#openCalls)) return
    const queued = this.#queue.shift()
    this.#call(options => this.#send(options, queued), queued)
  }

  // Stops

  /** A stop takes back the responses that were due, so the page asks again. A later response counts. */
  #cancelContinuation() {
    const answer = this.#view.read().findLast(({ role }) => role === "assistant")
    if (answer && isAnswered(answer)) this.#view.withdrawResponses(answer)
    this.#mayHaveResponses = true
    this.#scheduleIdle()
  }

  /**
   * @param {number | Promise<number | undefined>} runSeq see `ChatRequest`
   * @param {number} streamedSeq of the answer that continues if the request starts no run
   */
  #stopRun(runSeq, streamedSeq) {
    const stopAwaited = async () => {
      const seq = (await runSeq) ?? streamedSeq
      if (!seq) return
      // The partial answer stays as it is until the route has stored it.
      this.#view.streamedSeq = seq
      this.#stoppedSeq = seq
      await stopRun(this.#session, this.#tail, seq)
    }
    const timer = setTimeout(() => {
      stop.isSlow = true
      this.#scheduleIdle()
    }, BUSY_DELAY_MS)
    const done = stopAwaited()
      .catch(error => {
        // The answer goes on, and so the chat must show it again.
        this.#stopError = error
        this.#view.streamedSeq = 0
        this.#stoppedSeq = 0
      })
      .finally(() => {
        clearTimeout(timer)
        if (this.#stop === stop) this.#stop = undefined
        this.#markStale()
      })
    const stop = { done, isSlow: false }
    this.#stop = stop
  }

  // Without a request

  #markStale() {
    this.#view.isStale = true
    // An idle chat gets its state together with its messages.
    if (this.#request) this.#publish()
    this.#scheduleIdle()
  }

  /** The delay lets the AI SDK finish with a stream that has just ended. */
  #scheduleIdle() {
    this.#tail.wake()
    if (!this.#request) setTimeout(() => this.#onIdle())
  }

  /** Shows the stored messages, and starts the request that is due. */
  #onIdle() {
    const [view, tail] = [this.#view, this.#tail]
    // The AI SDK may have written a last chunk since the client was closed.
    if (this.#closed.aborted) return view.update(() => [])
    if (!view.chat || this.#request) return
    if (this.#stop?.isSlow) return this.#awaitStop(this.#stop.done)
    if (this.#stop) return

    const active = this.#transcript.activeAnswer
    const isLeft = active && (active.start.seq === view.streamedSeq || active.result)
    const isDue = view.isStale && tail.isLoaded && !isLeft
    const partial = isDue && active ? view.find(active.start.message.id) : undefined
    const hasLastOutputs = isDue && this.#show()
    const canCall = tail.isActive && !view.outbox.isBlocking

    const error = tail.takeError() ?? this.#stopError
    this.#stopError = undefined
    if (error) this.#call(options => this.#occupy(options, () => Promise.reject(error)))
    else if (isDue && active && canCall) this.#resume(active)
    else if (hasLastOutputs && canCall) void view.chat.sendMessage()
    else if (!tail.isRunActive) this.#proceed()
    else if (!active && canCall) this.#watchRun()

    // The AI SDK has taken the answer's start by now. The page keeps its text until the chunks replace it.
    if (partial && this.#request) view.replace(partial.id, partial)
  }

  /** Without a run, the page's responses go first, and then its queue. */
  #proceed() {
    // Its end calls this again.
    if (this.#posting) return
    const [view, resend] = [this.#view, this.#resend]
    const mayHaveResponses = this.#mayHaveResponses || resend.state !== "none"
    const hasResponses =
      mayHaveResponses && this.#tail.isActive && this.shouldContinue({ messages: view.read() })
    this.#mayHaveResponses = false
    if (!hasResponses) resend.cancel()

    if (resend.state === "waiting") return
    if (resend.state === "due") void view.chat?.sendMessage(undefined, resend.options)
    // After the normal end of a call, the AI SDK checks `sendAutomaticallyWhen`.
    else if (hasResponses && resend.state === "none") {
      this.#call(options => this.#occupy(options, () => undefined))
    } else if (this.#queue.isEmpty) this.#pauseIfHidden()
    else this.#sendQueued()
  }

  /**
   * Starts a call of the AI SDK, which reaches `sendMessages` at once.
   * @param {(options: SendOptions) => Promise<ReadableStream<UIMessageChunk>>} serve @param {Queued} [queued]
   */
  #call(serve, queued) {
    this.#ownCall = serve
    void this.#view.chat?.sendMessage(queued?.message, queued?.options)
  }

  /** Unlike `resumeStream`, a call without a message keeps the earlier parts of an answer. @param {Answer} answer */
  #resume(answer) {
    const { id } = answer.start.message
    this.#call(options =>
      this.#occupy(options, () => {
        if ((options.messageId ?? id) === id) return answer
        throw abortError("The AI SDK has named an earlier answer, which it does only once")
      }),
    )
  }

  /** Keeps the chat busy while a run has no answer to show, so that the page can stop it. */
  #watchRun() {
    const seq = this.#transcript.activeRunSeq ?? 0
    if (!this.isLoaded || seq <= this.#stoppedSeq) return
    if (seq > Math.max(this.#watchedSeq, this.#tail.foundRunSeq)) {
      setTimeout(() => {
        this.#watchedSeq = Math.max(this.#watchedSeq, seq)
        this.#onIdle()
      }, BUSY_DELAY_MS)
      return
    }
    this.#mayHaveResponses = true
    this.#keepBusy(request =>
      this.#tail.until(() => {
        if (request.isReplaced) return true
        request.runSeq = this.#transcript.activeRunSeq
        return request.runSeq === undefined || this.#transcript.activeAnswer
      }, request.signal),
    )
  }

  /** A failure of the tail does not end this wait, which would only begin again. @param {Promise<void>} done */
  #awaitStop(done) {
    this.#keepBusy(request =>
      this.#tail.race(() => request.isReplaced || request.signal.aborted, done),
    )
  }

  /** @param {(request: ChatRequest) => Promise<void>} wait */
  #keepBusy(wait) {
    this.#call(options =>
      this.#occupy(options, async request => {
        await wait(request)
        if (!request.isReplaced) throw abortError("The call has no answer")
      }),
    )
  }

  /** Over HTTP/1.1, all tabs share six connections, and a stop needs one of them. */
  #pauseIfHidden() {
    const isHidden = globalThis.document?.visibilityState === "hidden"
    const isIdle = this.#tail.isActive && this.#tail.isCurrent
    if (isHidden && isIdle && this.#session._connection.isPlainHttp) this.#tail.pause()
  }

  #onVisibilityChange = () => {
    if (this.#tail.isPaused) this.#tail.start()
    this.#scheduleIdle()
  }

  /** @param {typeof withDecisions} [withResponses] see `ChatView.show` */
  #show(withResponses) {
    const hasLastOutputs = this.#view.show(this.#transcript, withResponses)
    this.#publish()
    return hasLastOutputs
  }

  #publish() {
    const { outbox } = this.#view
    outbox.prune(this.#transcript)
    // Without a page, no tail brings the messages that the route has confirmed.
    if (!this.#isMounted && !this.#tail.isActive) outbox.prune({ entries: [], cursor: Infinity })
    this.#queue.prune(this.#transcript.entries)

    const { summary } = this.#transcript
    const details = { ...summary.details, ...outbox.details, ...this.#queue.details }
    const queued = /** @type {Message[]} */ (this.#queue.messages)
    this.#state = { ...summary, details, queued, isLoaded: this.isLoaded }
    for (const listener of this.#listeners) listener()
  }

  // Ends

  /**
   * The queue and the unsent messages stay for the next `connect`. The transcript stays until then,
   * because the AI SDK still calls `shouldContinue` for a page that has left.
   */
  #release() {
    if (this.#isMounted || this.#request) return
    this.#closed.removeEventListener("abort", this.#clear)
    globalThis.document?.removeEventListener?.("visibilitychange", this.#onVisibilityChange)
    this.#tail.release()
    this.#view.detach()
    this.#resend.cancel()
    this.#publish()
  }

  /** After a deletion, a chat with the same id starts its seqs anew. */
  #forgetChat() {
    this.#view.outbox.prune({ entries: [], cursor: Infinity })
    this.#queue = new Queue()
    this.#watchedSeq = 0
    this.#stoppedSeq = 0
    this.#refusedCursor = -1
  }

  /** Forgets the chat of a closed client. The next user of the browser must not see it. */
  #clear = () => {
    this.#request?.abort()
    this.#tail.clear()
    this.#queue = new Queue()
    this.#view.clear()
    this.#publish()
  }
}
