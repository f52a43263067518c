/**
 * A checkpointer for LangGraph.
 *
 * @import { RunnableConfig } from "@langchain/core/runnables"
 * @import * as langgraph from "@langchain/langgraph-checkpoint"
 * @import { Dumped, Serialized } from "./checkpoint-values.js"
 * @import { Event, Write } from "./checkpoints.js"
 * @import { OwnerOptions } from "./owner.js"
 * @import { Starcite } from "../../starcite.js"
 */
import {
  BaseCheckpointSaver,
  TASKS,
  WRITES_IDX_MAP,
  getCheckpointId,
  maxChannelVersion,
} from "@langchain/langgraph-checkpoint"
import { decode, encode } from "./checkpoint-values.js"
import { Append, CHECKPOINT, CheckpointReader, VALUES, WRITES, valueSeqs } from "./checkpoints.js"
import { Ownership } from "./owner.js"
import { StarciteError } from "../../starcite.js"
import { Sessions, ignoreGone } from "./sessions.js"
import { Ttl } from "./ttl.js"

/**
 * The checkpoints of a thread's top graph, or of one of its subgraphs.
 * @typedef {{ thread_id: string, checkpoint_ns: string }} Namespace
 */

const PUT_ATTEMPTS_MAX = 5

/**
 * Keeps each namespace of a thread in a session whose id begins with `prefix`.
 *
 * LangGraph looks for a checkpoint whenever it enters a subgraph. In a shared session, each such
 * search would read the whole thread. The server deletes a session `ttlSeconds` after its last event.
 *
 * With `compress`, values take less space.
 */
export class StarciteSaver extends BaseCheckpointSaver {
  #sessions
  #ttl
  #compress
  #ownership

  /**
   * @param {Starcite} starcite
   * @param {{ prefix?: string | undefined, ttlSeconds?: number | undefined, serde?: langgraph.SerializerProtocol | undefined, compress?: boolean | undefined }
   *   & OwnerOptions<string>} [options] an `owner` function gets the `thread_id`
   */
  constructor(
    starcite,
    { prefix = "langgraph-js", ttlSeconds, serde, compress = false, ...owners } = {},
  ) {
    super(serde)
    this.#sessions = new Sessions(starcite, prefix, ttlSeconds)
    this.#ttl = new Ttl(ttlSeconds)
    this.#compress = compress
    this.#ownership = new Ownership(starcite, owners)
  }

  /** @param {RunnableConfig} config @returns {Promise<langgraph.CheckpointTuple | undefined>} */
  async getTuple(config) {
    if (config.configurable?.thread_id === undefined) return undefined
    const namespace = namespaceOf(config.configurable)
    if (!(await this.#check(namespace))) return undefined
    const reader = new CheckpointReader(this.#session(namespace))
    // The thread may be deleted between two requests.
    const checkpoint = await reader.find(getCheckpointId(config)).catch(ignoreGone)
    return checkpoint && this.#tuple(namespace, reader, checkpoint).catch(ignoreGone)
  }

  /**
   * @param {RunnableConfig} config @param {langgraph.CheckpointListOptions} [options]
   * @returns {AsyncGenerator<langgraph.CheckpointTuple>}
   */
  async *list(config, { limit = Infinity, ...options } = {}) {
    const { thread_id, checkpoint_ns } = config.configurable ?? {}
    const isOne = thread_id !== undefined && checkpoint_ns !== undefined
    /** @type {{ namespace: Namespace, reader: CheckpointReader, rest: AsyncIterator<Event, void>, next: Event }[]} */
    const sources = []
    for (const namespace of isOne
      ? [namespaceOf(config.configurable)]
      : await this.#namespaces(thread_id)) {
      if ((checkpoint_ns ?? namespace.checkpoint_ns) !== namespace.checkpoint_ns) continue
      if (isOne && !(await this.#check(namespace))) continue
      const reader = new CheckpointReader(this.#session(namespace))
      const rest = this.#matches(reader, getCheckpointId(config), options)
      const { value: next } = await rest.next()
      if (next) sources.push({ namespace, reader, rest, next })
    }
    // The last source has the greatest id. The array stays almost sorted, so each sort is one pass.
    for (let left = limit; 0 < left; left--) {
      const source = sources
        .sort((one, other) => (one.next.payload.id < other.next.payload.id ? -1 : 1))
        .pop()
      if (!source) return
      yield await this.#tuple(source.namespace, source.reader, source.next)
      const next = 1 < left && (await source.rest.next()).value
      if (next) sources.push({ ...source, next })
    }
  }

  /**
   * @param {RunnableConfig} config @param {langgraph.Checkpoint} checkpoint
   * @param {langgraph.CheckpointMetadata} metadata @param {langgraph.ChannelVersions} newVersions
   * @returns {Promise<RunnableConfig>}
   */
  async put(config, checkpoint, metadata, newVersions) {
    const [namespace, parentId] = [namespaceOf(config.configurable), getCheckpointId(config)]
    const [{ id, channel_values: values }, versions] = [
      checkpoint,
      { ...checkpoint.channel_versions },
    ]
    const inherited = new Set(Object.keys(versions).filter(name => !(name in newVersions)))
    // LangGraph names no new versions for the copy of a thread's first checkpoint, although no parent has its values.
    const hasEarlierValues = parentId !== "" || metadata.source === "fork"
    const names = Object.keys(values).filter(name => hasEarlierValues || name in newVersions)
    // The next node may change the values in place during any `await`, and only the parent's event shows which are stored already.
    const given = [
      { ...checkpoint, channel_values: {} },
      metadata,
      ...names.map(name => values[name]),
    ]
    const [serializedCheckpoint, serializedMetadata, ...serialized] = await Promise.all(
      given.map(value => this.#serialize(value)),
    )
    const session = this.#session(namespace)

    const attempt = async () => {
      const reader = new CheckpointReader(session)
      const parent = parentId ? await reader.find(parentId) : undefined
      const isSame = (/** @type {string} */ name) =>
        inherited.has(name) && parent?.payload.versions[name] === versions[name]
      const unchanged = new Map(parent && valueSeqs(parent).filter(([name]) => isSame(name)))
      const changed = names.filter(name => !unchanged.has(name))
      const dumped = await Promise.all(
        changed.map(async name => [
          name,
          await encode(serialized[names.indexOf(name)], this.#compress),
        ]),
      )
      const payload = {
        id,
        parent_id: parentId || null,
        versions,
        checkpoint: await encode(serializedCheckpoint, this.#compress),
        metadata: await encode(serializedMetadata, this.#compress),
        ...(await reader.bounds(id)),
        changed,
        unchanged: Object.fromEntries(unchanged),
      }
      const first =
        changed.length === 0 ? [] : [{ type: VALUES, payload: Object.fromEntries(dumped) }]
      return new Append([...first, { type: CHECKPOINT, payload }]).send(session, reader.lastSeq)
    }
    await this.#ttl.applying(session, () => this.#store(namespace, attempt))
    return configOf(namespace, id)
  }

  /**
   * @param {RunnableConfig} config @param {langgraph.PendingWrite[]} writes @param {string} taskId
   * @param {string} [taskPath] @returns {Promise<void>}
   */
  async putWrites(config, writes, taskId, taskPath = "") {
    const [namespace, id] = [namespaceOf(config.configurable), getCheckpointId(config)]
    if (!id) {
      throw new TypeError("Writes belong to a checkpoint, but the config has no `checkpoint_id`")
    }
    const dumped = writes.map(async ([channel, value], place) => {
      const index = Object.hasOwn(WRITES_IDX_MAP, channel) ? WRITES_IDX_MAP[channel] : place
      return { index, channel, value: await encode(await this.#serialize(value), this.#compress) }
    })
    const payload = { id, task_id: taskId, task_path: taskPath, writes: await Promise.all(dumped) }
    const [session, append] = [this.#session(namespace), new Append([{ type: WRITES, payload }])]
    const store = () => this.#store(namespace, () => append.send(session))
    // No checkpoint follows a step that ends with an interrupt or an error.
    await (payload.writes.some(({ index }) => index < 0)
      ? this.#ttl.applying(session, store)
      : store())
  }

  /**
   * Versions are numbers, but a thread that was copied from another saver can have strings.
   * @param {any} current @returns {any}
   */
  getNextVersion(current) {
    if (typeof current !== "string") return super.getNextVersion(current)
    const [counter] = current.split(".")
    if (/^\d+$/.test(counter)) {
      // Other savers need different versions in two branches, and the thread may move back to one of them.
      const next =
        String(BigInt(counter) + 1n).padStart(counter.length, "0") +
        Math.random().toFixed(16).slice(1)
      if (current < next) return next
    }
    throw new TypeError(
      `The channel version "${current}" must be a number, or begin with a zero-padded counter`,
    )
  }

  /** @param {string} threadId @returns {Promise<void>} */
  async deleteThread(threadId) {
    for (const namespace of await this.#namespaces(String(threadId))) {
      await this.#session(namespace).delete().catch(ignoreGone)
    }
  }

  /**
   * The inherited method would search the session again for each ancestor.
   * @param {{ config: RunnableConfig, channels: string[] }} options
   * @returns {Promise<Record<string, langgraph.DeltaChannelHistory>>}
   */
  async getDeltaChannelHistory({ config, channels }) {
    /** @type {Record<string, langgraph.DeltaChannelHistory>} */
    const histories = Object.fromEntries(channels.map(channel => [channel, { writes: [] }]))
    const namespace = namespaceOf(config.configurable)
    if (!(await this.#check(namespace))) return histories
    const [reader, unseeded] = [new CheckpointReader(this.#session(namespace)), new Set(channels)]
    let checkpoint = unseeded.size === 0 ? undefined : await reader.find(getCheckpointId(config))
    while (unseeded.size !== 0 && checkpoint?.payload.parent_id) {
      checkpoint = await reader.find(checkpoint.payload.parent_id)
      if (!checkpoint) break
      for (const write of (await reader.writes(checkpoint.payload.id)).reverse()) {
        if (unseeded.has(write.channel)) {
          histories[write.channel].writes.push(await this.#pending(write))
        }
      }
      for (const [channel, value] of await reader.values(checkpoint, unseeded)) {
        histories[channel].seed = await this.#load(value)
        unseeded.delete(channel)
      }
    }
    for (const { writes } of Object.values(histories)) writes.reverse()
    return histories
  }

  /**
   * Events refer to earlier ones. If the thread is deleted meanwhile, the next attempt begins again.
   * @param {Namespace} namespace @param {() => Promise<boolean>} attempt
   */
  async #store(namespace, attempt) {
    const session = this.#session(namespace)
    for (let attempts = 0; attempts < PUT_ATTEMPTS_MAX; attempts++) {
      if ((await this.#check(namespace)) && (await attempt().catch(ignoreGone))) return
      await this.#sessions.create(session, namespace, await this.#ownership.of(namespace.thread_id))
    }
    const message = `The session was deleted during each of ${PUT_ATTEMPTS_MAX} attempts to store a step`
    throw new StarciteError(
      "session_not_found",
      message,
      `POST /v1/sessions/${encodeURIComponent(session.id)}/append`,
      { status: 404 },
    )
  }

  /** Refuses another owner's thread. Returns false if it has found no session. @param {Namespace} namespace */
  #check(namespace) {
    return this.#ownership.check(this.#session(namespace), namespace.thread_id)
  }

  /** @param {Namespace} namespace */
  #session({ thread_id, checkpoint_ns }) {
    return this.#sessions.get(checkpoint_ns ? [thread_id, checkpoint_ns] : [thread_id])
  }

  /**
   * Those of a thread, or of all threads. A thread's top graph is last: an interrupted deletion stays visible.
   * @param {unknown} threadId
   */
  async #namespaces(threadId) {
    const top = threadId === undefined ? undefined : namespaceOf({ thread_id: threadId })
    /** @type {Map<string, Namespace>} */ const found = new Map()
    if (top && (await this.#check(top))) found.set(this.#session(top).id, top)
    /** @type {Record<string, string>} */
    const wanted = top ? { thread_id: top.thread_id } : {}
    for await (const record of this.#sessions.list(wanted, this.#ownership.filter)) {
      const namespace = namespaceOf(record.metadata)
      // A fork of a session inherits the metadata, but is no namespace.
      if (record.id !== this.#session(namespace).id) continue
      if (await this.#ownership.accepts(record, namespace.thread_id)) {
        found.set(record.id, namespace)
      }
    }
    return [...found.values()].reverse()
  }

  /** @param {CheckpointReader} reader @param {string} onlyId @param {langgraph.CheckpointListOptions} options */
  async *#matches(reader, onlyId, { before, filter }) {
    const [beforeId, wanted] = [before && getCheckpointId(before), Object.entries(filter ?? {})]
    for await (const checkpoint of onlyId ? [reader.find(onlyId)] : reader.newestFirst()) {
      if (!checkpoint || (beforeId && beforeId <= checkpoint.payload.id)) continue
      const metadata =
        wanted.length !== 0 && (await this.#load((await reader.payload(checkpoint)).metadata))
      if (wanted.every(([name, value]) => isEqual(metadata[name], value))) yield checkpoint
    }
  }

  /**
   * @param {Namespace} namespace @param {CheckpointReader} reader @param {Event} event
   * @returns {Promise<langgraph.CheckpointTuple>}
   */
  async #tuple(namespace, reader, event) {
    const { id, parent_id, metadata, checkpoint: dumped } = await reader.payload(event)
    /** @type {langgraph.Checkpoint} */ const checkpoint = await this.#load(dumped)
    for (const [name, value] of await reader.values(event)) {
      checkpoint.channel_values[name] = await this.#load(value)
    }
    // Before format 4, a checkpoint's sends were writes of its parent.
    if (checkpoint.v < 4 && parent_id) {
      const sends = (await reader.writes(parent_id)).filter(({ channel }) => channel === TASKS)
      const versions = Object.values(checkpoint.channel_versions)
      checkpoint.channel_values[TASKS] = await Promise.all(
        sends.map(({ value }) => this.#load(value)),
      )
      checkpoint.channel_versions[TASKS] =
        versions.length === 0 ? this.getNextVersion(undefined) : maxChannelVersion(...versions)
    }
    return {
      config: configOf(namespace, id),
      checkpoint,
      metadata: await this.#load(metadata),
      ...(parent_id && { parentConfig: configOf(namespace, parent_id) }),
      pendingWrites: await Promise.all(
        (await reader.writes(id)).map(write => this.#pending(write)),
      ),
    }
  }

  /** @param {Write} write @returns {Promise<langgraph.CheckpointPendingWrite>} */
  async #pending({ task_id, channel, value }) {
    return [task_id, channel, await this.#load(value)]
  }

  /** @param {unknown} value @returns {Promise<Serialized>} */
  async #serialize(value) {
    // The serializer returns bytes without copying them, and the `slice` of a `Buffer` would not copy them either.
    const own = value instanceof Uint8Array ? Uint8Array.prototype.slice.call(value) : value
    return /** @type {Serialized} */ (await this.serde.dumpsTyped(own))
  }

  /** @param {Dumped} dumped */
  async #load(dumped) {
    return this.serde.loadsTyped(...(await decode(dumped)))
  }
}

/** @param {Record<string, any>} [configurable] @returns {Namespace} */
function namespaceOf({ thread_id, checkpoint_ns } = {}) {
  if (thread_id === undefined || thread_id === null) {
    throw new TypeError(
      "The checkpointer needs a thread: pass `{ configurable: { thread_id } }` as the config",
    )
  }
  return { thread_id: String(thread_id), checkpoint_ns: checkpoint_ns ?? "" }
}

/** @param {Namespace} namespace @param {string} checkpoint_id */
function configOf(namespace, checkpoint_id) {
  return { configurable: { ...namespace, checkpoint_id } }
}

/** Compares values of JSON. @param {any} one @param {any} other @returns {boolean} */
function isEqual(one, other) {
  if (!one || !other || typeof one !== "object" || typeof other !== "object") return one === other
  return Object.keys({ ...one, ...other }).every(name => isEqual(one[name], other[name]))
}
