// What the functions of starcite.js take.
import type { Principal } from "../../types/api.js"

/** A JSON object. With `unknown` in place of `any`, TypeScript would reject interfaces. */
export type Members = Record<string, any>

export interface Cancel {
  /** Cancels the call. */
  signal?: AbortSignal
}

export interface ClientOptions {
  /** The client calls a function for its first request, after each expiry, and after a call that gave no token. */
  token?: string | (() => string | Promise<string>)
  /** How long the client retries a request while the server is unavailable; 30,000 if absent. */
  retryMs?: number
  /**
   * The client closes a connection that is silent for this long; 15,000 if absent. Live streams send data every 5,000.
   * Only if it is absent does a client with several URLs probe a quiet node, and leave it earlier.
   */
  silenceMs?: number
  /** Whether the server may compress responses. Browsers always allow it. If absent, only React Native does too. */
  compression?: boolean
  /**
   * How `run.pipe` writes. If absent, it uses streamed requests once a probe has shown that they work, and otherwise about
   * ten batches a second. `true` always streams, so no proxy may buffer requests. `false` sends a batch for each round trip.
   */
  streamUploads?: boolean
  /** Replaces the runtime's `fetch`. `follow`, `answer` and `changes` need `response.body`. */
  fetch?: typeof fetch
}

/** What describes a session. `null` removes the title or the expiry. */
export interface About extends Cancel {
  /** The title that lists show. `null` removes it. */
  title?: string | null
  /** Your own data, by whose strings `list` can filter. `null` at a key is a value like any other. */
  metadata?: Members
  /** The server deletes the session this long after its last event. `null` removes the expiry. */
  ttlSeconds?: number | null
  /** The server deletes the session at this time, such as `2027-01-31T00:00:00Z`. */
  expiresAt?: string | null
}

export interface OpenOptions extends About {
  /** Whom a new session belongs to. Only a service may name an owner, in its own tenant. */
  owner?: Pick<Principal, "type" | "id"> & Partial<Principal>
}

export interface CreateOptions extends OpenOptions {
  /** Any string except `.` and `..`; a random one if absent. */
  id?: string
  /** The session begins with the events of this one, up to `seq` or all. */
  fork?: { session: string; seq?: number }
}

export interface ForkOptions extends CreateOptions {
  /** The last event that the fork inherits; all events if absent. */
  seq?: number
}

export interface UpdateOptions extends About {
  /** Top-level keys to remove from the metadata. */
  removeMetadata?: readonly string[]
  /** The `version` that the session must have. */
  expectedVersion?: number
}

export interface DeleteOptions extends Cancel {
  /** Whether its forks are deleted too. */
  forks?: boolean
}

export interface RedactOptions extends Cancel {
  /** Whether the events are redacted in all forks that have them. */
  forks?: boolean
  /** The `created_at` of the session that the seqs belong to; the present session if absent. */
  createdAt?: string
}

/** All but `worker` and `signal` are settings of the feed, which cannot change once it exists. */
export interface FeedOptions extends Cancel {
  /** Only events of these types, such as `run.*`. Other kinds of changes always arrive. */
  types?: readonly string[]
  /** `now` skips what has happened before the feed is created; `beginning` if absent. */
  start?: "beginning" | "now"
  /** Whether a fork also yields the events that it has from its source. */
  inherited?: boolean
  /** Only sessions whose ids match, such as `chats/*`. */
  pattern?: string
  /** Another worker takes over after this one has been silent for this long; 10 if absent. */
  leaseSeconds?: number
  /** A name that no other running worker has. A worker that restarts under its name need not wait for its lease. */
  worker?: string
}

export interface ListOptions extends Cancel {
  /** `recent` begins with the newest activity; `id` if absent. */
  order?: "id" | "recent"
  /** Only sessions whose metadata has these texts. `undefined` or `null` as a value is an error. */
  metadata?: Record<string, string>
  /** `true` lists only hidden sessions, and `all` includes them. */
  archived?: boolean | "all"
  /** Only forks of this session. `undefined` or `null` is an error. */
  forkedFrom?: string
  /** Only sessions of this owner. `undefined` or `null` is an error. */
  owner?: OpenOptions["owner"]
  /** `last_event` gives each session its newest event. */
  include?: "last_event"
  /** The number of sessions in one request. The loop continues with further requests. */
  limit?: number
}

export interface TokenOptions extends Cancel {
  /** The user or agent, in the caller's tenant. */
  principal: Principal
  /** The permitted operations, such as `session:read`. */
  scopes: string[]
  /** The token reaches exactly these sessions, instead of the user's own. An agent needs exactly one. */
  sessionIds?: string[]
  /** The token also reaches the sessions of these owners. */
  ownerPrincipalIds?: string[]
  /** The token's lifetime; 600 if absent, and by default at most 900. */
  ttlSeconds?: number
}

export interface AppendOptions extends Cancel {
  /** The author, such as `user:7`. With a token, the server refuses any actor but the token's principal. */
  actor?: string
  /**
   * An idempotency key: appends with the same key and content store one event. With a token, they must be in one run or
   * outside runs.
   */
  key?: string
  /** Your own data about the event. */
  metadata?: Members
  /** Your own references, such as the id of a request. */
  refs?: Members
  /** Your own name for the event's origin. */
  source?: string
  /** The `last_seq` that the session must have. */
  expectedSeq?: number
  /** Whether the session takes no more events after this one. */
  close?: boolean
}

export interface BatchEvent extends Pick<AppendOptions, "actor" | "metadata" | "refs" | "source"> {
  /** Your own name for the kind of event, such as `message`. */
  type: string
  /** The content of the event. */
  payload?: Members
}

export interface BatchOptions extends Cancel {
  /** An idempotency key: the server stores a batch once for each key, in one run or outside runs. */
  key?: string
  /** The `last_seq` that the session must have before the first event. */
  expectedSeq?: number
  /** Whether the session takes no more events after these. */
  close?: boolean
}

export interface ShowOptions extends Cancel {
  /** Only events of these types, such as `["message", "tool.*"]`. */
  types?: string[]
  /** The path of a string in the payload, such as `text`. Consecutive events that differ only there are merged. */
  join?: string
  /** More names or paths of members in which joined events may differ. */
  joinIgnore?: string[] | string
  /** The `created_at` of the session that a cursor came from. Another session with its id is `resume_invalidated`. */
  createdAt?: string
}

export interface FollowOptions extends ShowOptions {
  /** Starts after this seq; 0 if absent. */
  cursor?: number
  /** Starts this many events before the end instead; 0 for only new events. */
  last?: number
}

export interface PageOptions extends FollowOptions {
  /** The events just before this seq. */
  before?: number
  /** The most events in the page; `last` or 100 if absent. With `cursor`, it is 1 to 1,000. */
  limit?: number
  /** Bytes of events at most, unless the page has only one. The page then takes one request, and may be short. */
  maxBytes?: number
}

export interface AnswerOptions extends ShowOptions {
  /** Starts with the runs that have ended after this seq. */
  since?: number
}

export interface RunOptions extends Cancel {
  /** A name for readers. */
  worker?: string
  /** The run's lease, which the client renews. The run is `lost` this long after a crash; 30 if absent. */
  ttlSeconds?: number
  /** Ends an active run, instead of failing with `run_active`. */
  takeover?: boolean
  /** A payload that the session appends if the run is lost. */
  onLost?: Members
  /** Your own data about the run. */
  metadata?: Members
  /** An idempotency key: a repeated start returns the same run. */
  key?: string
}

export interface StopOptions extends Cancel {
  /** A text for readers. */
  reason?: string
}

export interface EndOptions extends Cancel {
  /** If absent, `stopped` after a reader's stop, and otherwise `done`. */
  status?: "done" | "failed" | "stopped"
  /** A text for readers. */
  reason?: string
}
