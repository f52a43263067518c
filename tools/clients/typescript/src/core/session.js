// Creates, reads and changes one session.
/** @import { JsonObject } from "../../types/api.js" */
/** @import * as options from "./options.js" */
/** @import { Starcite } from "./client.js" */
/** @import { Connection, Query } from "./connection.js" */
/** @import { ChatTurn } from "./turns.js" */
import { StarciteError } from "./errors.js"
import { checkOwners } from "./owners.js"
import { Run, isInRun, isRunEvent } from "./run.js"
import { throwIfAborted } from "./signals.js"
import { readTurns } from "./turns.js"
import { pause, unless } from "./waiting.js"
import { randomId, snake } from "./wire.js"
import { Writer } from "./writer.js"

/** @typedef {import("../../types/api.js").Session} SessionRecord */
/**
 * @template [Payload=JsonObject]
 * @typedef {Omit<import("../../types/api.js").Event, "payload"> & { payload: Payload }} Event
 */
/**
 * `created_at` is that of the session that the page was read from.
 * @template [Payload=JsonObject]
 * @typedef {Omit<import("../../types/api.js").EventPage, "events"> & { events: Event<Payload>[], created_at: string }} Page
 */

/** The server's default and limit for the events of a page. */
const [PAGE_EVENTS_DEFAULT, PAGE_EVENTS_MAX] = [100, 1000]

/** How long after an event of a run a tail expects more. The time is short if the tail's types hide the run's end. */
const [ANSWER_PAUSE_MS, FILTERED_ANSWER_PAUSE_MS] = [120_000, 5000]

/** The events between which a run's parts lie. */
const RUN_BOUNDS = ["run.started", "run.ended"]

/** The reasons for which a tail ends for good. */
const ENDS = /** @type {Record<string, string>} */ ({
  session_deleted: "The session was deleted",
  resume_invalidated:
    "The session has no event with the seq of the cursor: follow it from its last_seq, or from 0",
  cursor_expired:
    "The events behind the cursor no longer exist: follow the session from next_cursor, see details",
})

/** The handle of one session. */
export class Session extends Writer {
  #client

  /** @param {Starcite} client @param {Connection} connection @param {string} id @internal */
  constructor(client, connection, id) {
    super(connection, `/v1/sessions/${encodeURIComponent(id)}`)
    this.id = id
    this.#client = client
  }

  /** Vue wraps no object with a tag of its own in a proxy, which could not read private members. @internal */
  get [Symbol.toStringTag]() {
    return "Session"
  }

  /** The client that this handle came from. */
  get client() {
    return this.#client
  }

  /** Reads the session's record. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
  get(options) {
    return this._request("GET", "", options)
  }

  /** Like `get`, but refuses the session of another owner. @param {options.Owners & options.Cancel} options @internal */
  async _getOwned(options) {
    const record = await this.get({ signal: options.signal })
    if (this.#client._isOwned(record, options)) return record
    // The message may reach the user, so it does not name the real owner.
    const message = `The session "${this.id}" does not belong to ${options.owner?.type}:${options.owner?.id}`
    throw new StarciteError("wrong_owner", message, `GET ${this._path}`, { status: 403 })
  }

  /** Updates the record, and merges metadata by key. @param {options.UpdateOptions} changes @returns {Promise<SessionRecord>} */
  update({ signal, ...changes }) {
    return this._request("PATCH", "", { body: snake(changes), signal })
  }

  /** Hides the session from lists. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
  archive(options) {
    return this._request("POST", "/archive", options)
  }

  /** Shows the session in lists again. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
  unarchive(options) {
    return this._request("POST", "/unarchive", options)
  }

  /** Closes the session to further appends. @param {options.Cancel} [options] @returns {Promise<SessionRecord>} */
  close(options) {
    return this._request("POST", "/close", options)
  }

  /** Deletes the session with its events. @param {options.DeleteOptions} [options] */
  async delete({ forks, signal } = {}) {
    // The answer may be lost, and the id be used again before the request is repeated.
    const { created_at } = await this.#record(signal)
    await this._request("DELETE", "", { query: { forks, created_at }, signal })
  }

  /**
   * Erases the content of the events `from` to `to`, and returns the session's receipt.
   * @param {number} from @param {number} [to] @param {options.RedactOptions} [options]
   * @returns {Promise<import("../../types/api.js").Redactions>}
   */
  async redact(from, to = from, { forks, createdAt, signal } = {}) {
    // A retry must not reach a later session with the same id.
    const created_at = createdAt ?? (await this.#record(signal)).created_at
    const query = { forks: forks ?? true, created_at }
    return this._request("POST", "/redact", { body: { from, to }, query, signal })
  }

  /**
   * The receipt of the session's redactions, which reports the progress of erasure.
   * @param {options.Cancel} [options] @returns {Promise<import("../../types/api.js").Redactions>}
   */
  redactions({ signal } = {}) {
    return this._connection.request("GET", `/v1/redactions/${encodeURIComponent(this.id)}`, {
      signal,
    })
  }

  /** Creates a session that starts with the events of this one. @param {options.ForkOptions} [options] */
  fork({ seq, ...options } = {}) {
    return create(this.#client, this._connection, { ...options, fork: { session: this.id, seq } })
  }

  /**
   * Returns a page of events. With `last` or `before` it takes as many requests as the page needs.
   * @template [Payload=JsonObject] @param {options.PageOptions} [options]
   * @returns {Promise<Page<Payload>>}
   */
  async events(options = {}) {
    const { cursor, last, before, limit, ...shown } = options
    const count = Number(last ?? limit ?? PAGE_EVENTS_DEFAULT)
    const isBackwards = cursor === undefined && (last === undefined) !== (before === undefined)
    const isValid = [count, Number(limit ?? 1)].every(
      number => Number.isInteger(number) && 0 < number,
    )
    // The server explains what is invalid. Payloads alone have no seq to continue from.
    if (!isBackwards || !isValid || "view" in shown || shown.maxBytes !== undefined) {
      return this.#page(options)
    }
    const page = await this.#readBackwards(count, before, shown)
    if (limit === undefined || page.events.length <= limit) return page
    return { ...page, events: page.events.slice(0, limit), next_cursor: page.events[limit - 1].seq }
  }

  /**
   * The newest questions and answers, oldest first, as a model's input. An answer has all parts of
   * its run, and stands where the run began. The list begins and ends with a question.
   * @param {options.TurnOptions} [options] @returns {Promise<ChatTurn[]>}
   */
  turns(options = {}) {
    return readTurns(this, options)
  }

  /**
   * The `count` events before a seq, or before the end. One request's scan is bounded.
   * @param {number} count @param {number | undefined} before @param {options.ShowOptions} shown
   */
  async #readBackwards(count, before, shown) {
    const { join, joinAcross, signal } = shown
    // One more event proves that the oldest joined event is whole.
    const needed = join ? count + 1 : count
    const most = Math.min(needed, PAGE_EVENTS_MAX)
    const page = await this.#page({
      ...shown,
      ...(before === undefined ? { last: most } : { before, limit: most }),
    })
    const [newestFirst, createdAt] = [page.events.reverse(), page.created_at]
    let [edge, startChecked] = [page.previous_cursor, 0]
    while (edge !== null && newestFirst.length < needed) {
      const oldest = newestFirst[newestFirst.length - 1]
      // The edge may cut a joined event. The next page then overlaps this one by an event, so that
      // the server decides whether both sides belong together.
      const start = oldest ? firstSeq(oldest) : 0
      const overlap = join && start !== startChecked && (joinAcross || start === edge) ? 1 : 0
      if (newestFirst.length === count && !overlap) break
      const limit = Math.min(needed - newestFirst.length + overlap, PAGE_EVENTS_MAX)
      const end = overlap ? start + 1 : edge
      const older = await this.#page({ ...shown, createdAt, before: end, limit })
      const beginning = overlap ? older.events.pop() : undefined
      if (join && beginning && firstSeq(beginning) < start) {
        const { events } = await this.#page({ cursor: start - 1, limit: 1, createdAt, signal })
        prepend(oldest, beginning, events[0], join)
      }
      newestFirst.push(...older.events.reverse())
      startChecked = start
      edge = older.previous_cursor
    }
    const events = newestFirst.slice(0, count).reverse()
    return {
      ...page,
      events,
      previous_cursor: count < newestFirst.length ? firstSeq(events[0]) : edge,
    }
  }

  /** One request's page. @param {options.PageOptions} options @returns {Promise<Page<any>>} */
  async #page(options) {
    /** @type {string | undefined} */ let named
    const page = await this._request("GET", "/events", {
      query: readQuery(options),
      signal: options.signal,
      onLife: life => (named = life),
    })
    return { ...page, created_at: requireLife(named, `GET ${this._path}/events`) }
  }

  /** The events after a cursor that exist now. @param {options.PageOptions} options */
  async *#readForwards({ cursor = 0, ...shown }) {
    for (let next = /** @type {number | null} */ (cursor); next !== null;) {
      const page = await this.#page({ ...shown, cursor: next })
      for (const event of page.events) {
        this._connection.closing.throwIfClosed()
        yield event
      }
      next = page.next_cursor
    }
  }

  /** Like `get`, but refuses another life of the id. @param {options.ShowOptions} options */
  async #getLife({ createdAt, signal }) {
    const record = await this.get({ signal })
    if ((createdAt ?? record.created_at) === record.created_at) return record
    // The server also recognizes a time that has lost its microseconds.
    const page = await this.#page({ createdAt, cursor: record.last_seq, limit: 1, signal })
    if (page.created_at === record.created_at) return record
    const message = `The session created at ${createdAt} is gone, and another has its id: read that from 0`
    const more = { status: 409, details: { next_cursor: 0 } }
    throw new StarciteError("resume_invalidated", message, `GET ${this._path}`, more)
  }

  /**
   * Yields stored events, and then live ones. Reconnects without a gap, and fails if the id has been reused.
   * @template [Payload=JsonObject] @param {options.FollowOptions} [options]
   * @returns {AsyncGenerator<Event<Payload>, void, void>}
   */
  follow(options = {}) {
    return this.#follow(options, false)
  }

  /**
   * @param {options.FollowOptions} options @param {boolean} startsInAnswer
   * @returns {AsyncGenerator<Event<any>, void, void>}
   */
  async *#follow(options, startsInAnswer) {
    const { signal, last, types, excludeTypes, join } = options
    const [path, query] = [`${this._path}/tail`, readQuery(options)]
    const pauseMs = shows(options, "run.ended") ? ANSWER_PAUSE_MS : FILTERED_ANSWER_PAUSE_MS
    let answerUntil = startsInAnswer ? performance.now() + pauseMs : 0
    const isInAnswer = () => performance.now() < answerUntil
    /** @param {Event<any>} event */
    const noted = event => {
      if (event?.metadata?.starcite_run !== undefined) {
        answerUntil = event.type === "run.ended" ? 0 : performance.now() + pauseMs
      }
      return event
    }
    // A tail may give up its search for the last events.
    const readsFirst = Boolean(last && (types || excludeTypes?.length || join))
    if (readsFirst) {
      const { events, next_cursor, last_seq, created_at } = await this.events(options)
      for (const event of events) {
        throwIfAborted(signal)
        this._connection.closing.throwIfClosed()
        yield noted(event)
      }
      // `last_seq` also counts events that arrived during the server's scan.
      Object.assign(query, { cursor: next_cursor ?? last_seq, last: undefined, created_at })
    }
    /** @param {string} [named] */
    const onOpen = named => void (query.created_at = requireLife(named, `GET ${path}`))
    const stream = this._connection.listen(path, {
      query,
      signal,
      onOpen,
      isInAnswer,
      hasBegun: readsFirst,
    })
    for await (const { event, id, data = "" } of stream) {
      if (event) {
        const details = JSON.parse(data)
        if (details.reason === "session_closed") return
        throw new StarciteError(details.reason, ENDS[details.reason] ?? data, `GET ${path}`, {
          details,
        })
      }
      // A stream that breaks goes on behind the last event that has come.
      if (id) [query.cursor, query.last] = [Number(id), undefined]
      if (data) yield noted(JSON.parse(data))
    }
  }

  /**
   * Begins a run, has `work` write the answer, and ends the run: as `failed` if `work` throws, as `stopped` if a reader has
   * asked for that.
   * @template T @param {(run: Run) => Promise<T> | T} work @param {options.RunOptions} [options]
   * @returns what `work` returns; nothing if the stop has aborted it
   */
  async run(work, options) {
    const run = await this.begin(options)
    let result
    try {
      result = await work(run)
    } catch (error) {
      // A model's call that was given the signal fails when a reader stops the run, each kind with an error of its own.
      if (!run.isStopped) {
        await run.end({ status: "failed" }).catch(() => {})
        throw error
      }
    }
    await run.end()
    return result
  }

  /** Begins a run that you end yourself. @param {options.RunOptions} [options] */
  async begin({ key, ttlSeconds = 30, signal, ...about } = {}) {
    const body = snake({ idempotencyKey: key ?? randomId(), ttlSeconds, ...about })
    // A run that starts after its caller has given up would lock the session. A caller with a key can still get that run.
    const needsResponse = key === undefined
    let isNew = false
    const onStatus = (/** @type {number} */ status) => (isNew = status === 201)
    const begun = this._request("POST", "/runs", { body, signal, needsResponse, onStatus })
    const { run, seq } = await unless(signal, begun).catch(error => {
      const end = { body: { status: "failed" } }
      if (needsResponse) {
        begun.then(({ run }) => this._request("POST", `/runs/${run}/end`, end)).catch(() => {})
      }
      throw error
    })
    return new Run(this, { run, seq, ttlSeconds, isNew })
  }

  /** Requests that the active run stop. Returns whether there is one. @param {options.StopOptions} [options] */
  async stop({ reason, signal } = {}) {
    const { id, run } = await this.#record(signal)
    if (id && !run) return false
    // A request that is repeated must not stop the next run.
    return (
      (await this._request("POST", `/runs/${run?.run ?? "current"}/stop`, {
        body: { reason },
        signal,
      })) !== undefined
    )
  }

  /** What `get` returns; empty if there is no session, or the token may not read it. @param {AbortSignal} [signal] */
  #record(signal) {
    return this.get({ signal }).catch(error => {
      if (![403, 404].includes(error.status)) throw error
      return /** @type {Partial<SessionRecord>} */ ({})
    })
  }

  /**
   * The payloads of the active run, from its first one to its end. With `since` those of runs that have ended after that
   * event come first: a page that has read the events up to there misses nothing.
   * @template [Payload=JsonObject] @param {options.AnswerOptions} [options]
   * @returns {AsyncGenerator<Payload, void, unknown>}
   */
  async *answer({ since, ...options } = {}) {
    const { run, last_seq, created_at } = await this.#getLife(options)
    const shown = { ...withRunBounds(options), createdAt: created_at }
    const isPart = (/** @type {Event<any>} */ event) =>
      isInRun(event) && !isRunEvent(event) && shows(options, event.type)
    // Every run before this seq has ended. One that a fork cut through has no event that says so.
    const end = run?.seq ?? last_seq
    const cursor =
      since !== undefined && since < end ? await this.#firstRunAfter(since, shown) : end
    if (cursor < end) {
      for await (const event of this.#readForwards({ ...shown, cursor, limit: PAGE_EVENTS_MAX })) {
        if (end < event.seq) break
        if (isPart(event)) yield event.payload
      }
    }
    if (!run) return
    for await (const event of this.#follow({ ...shown, cursor: run.seq }, true)) {
      if (event.type === "run.ended" && isRunEvent(event) && event.payload.run === run.run) return
      if (isPart(event)) yield /** @type {Payload} */ (event.payload)
    }
  }

  /**
   * The seq that began the first run with an event after `since`; infinite if there is none.
   * @param {number} since @param {options.ShowOptions} options
   */
  async #firstRunAfter(since, { createdAt, signal }) {
    for await (const event of this.#readForwards({
      cursor: since,
      limit: PAGE_EVENTS_MAX,
      createdAt,
      signal,
    })) {
      if (!isInRun(event)) continue
      if (isRunEvent(event) && event.type === "run.started") return event.seq
      for (let before = /** @type {number | null} */ (event.seq); before !== null;) {
        const page = await this.#page({
          before,
          types: ["run.started"],
          limit: 1,
          createdAt,
          signal,
        })
        const started = page.events.find(isRunEvent)
        if (started) return started.seq
        before = page.previous_cursor
      }
      return since
    }
    return Infinity
  }
}

/** @param {Starcite} client @param {Connection} connection @param {options.CreateOptions} [options] */
export async function create(client, connection, { id, fork, signal, ...about } = {}) {
  checkOwners(about)
  const session = client.session(id === undefined ? `ses_${randomId()}` : id)
  // A fork shares events only under an id that the server chooses, and the key makes a retry find
  // that fork.
  const shared = id === undefined &&
    fork && { idempotency_key: session.id, fork: { ...fork, share: true } }
  const body = { id: session.id, fork, ...snake(about), ...shared }
  try {
    // The server may copy the events of a fork for ten minutes before it responds.
    const silenceMs = fork && 600_000
    const created = await connection.request("POST", "/v1/sessions", { body, signal, silenceMs })
    return shared ? client.session(created.id) : session
  } catch (/** @type {any} */ error) {
    // If the response to an earlier attempt was lost, an unchanged session is the one that this attempt created.
    if (error?.code !== "session_exists" || !error.isUnknown) throw error
    let made = await session.get({ signal })
    const seq = made.forked_from?.seq ?? 0
    if (made.version !== 1 || seq < made.last_seq || !client._isOwned(made, about)) throw error
    // It may still be getting the events of a fork.
    for (; made.last_seq < seq; made = await session.get({ signal })) await pause(200, signal)
    return session
  }
}

/**
 * Without its session's `created_at`, a reader could continue in a later session with the same id.
 * @param {string | undefined} named by the response @param {string} request
 */
function requireLife(named, request) {
  if (named) return named
  const message =
    "The response lacks the header starcite-created-at: a proxy must pass it on, and expose it to pages"
  throw new StarciteError("no_answer", message, request, { status: 200 })
}

/**
 * The query parameters of a page or a tail.
 * @param {options.PageOptions} options @returns {Query & { created_at?: string }}
 */
function readQuery({ createdAt, excludeTypes, joinAcross, joinIgnore, maxBytes, ...rest }) {
  return {
    ...rest,
    signal: undefined,
    created_at: createdAt ?? undefined,
    exclude_types: excludeTypes?.length ? excludeTypes : undefined,
    join_across: joinAcross || undefined,
    join_ignore: joinIgnore?.length ? joinIgnore : undefined,
    max_bytes: maxBytes,
  }
}

/** The server also splits a list's elements at commas. @param {readonly string[]} [types] */
const patternsOf = (types = []) => String(types).split(",").filter(Boolean)

/** @param {string} pattern @param {string} type */
const matches = (pattern, type) =>
  pattern.endsWith("*") ? type.startsWith(pattern.slice(0, -1)) : type === pattern

/** Whether a reader gets the events of a type. @param {options.ShowOptions} options @param {string} type */
const shows = ({ types, excludeTypes }, type) =>
  patternsOf(types ?? ["*"]).some(pattern => matches(pattern, type)) &&
  !patternsOf(excludeTypes).some(pattern => matches(pattern, type))

/**
 * Also shows where runs start and end. Otherwise a reader would miss the end, or join two answers.
 * @param {options.ShowOptions} options @returns {options.ShowOptions}
 */
const withRunBounds = options => ({
  ...options,
  types: options.types && [...options.types, "run.*"],
  excludeTypes: patternsOf(options.excludeTypes).filter(
    pattern => !RUN_BOUNDS.some(type => matches(pattern, type)),
  ),
})

/** @param {Event<any>} event */
const firstSeq = event => event.first_seq ?? event.seq

/**
 * Puts the beginning of a joined event before its rest. Both contain the text of `overlap`.
 * @param {Event<any>} rest @param {Event<any>} beginning @param {Event<any>} overlap
 * @param {string} path of the text
 */
function prepend(rest, beginning, overlap, path) {
  const names = path.split(".")
  const name = /** @type {string} */ (names.pop())
  const holder = (/** @type {Event<any>} */ { payload }) =>
    names.reduce((value, step) => value[step], payload)
  holder(rest)[name] =
    holder(beginning)[name] + holder(rest)[name].slice(holder(overlap)[name].length)
  rest.first_seq = firstSeq(beginning)
}
