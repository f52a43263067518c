// What the functions of starcite.js take.
import type { Principal } from "../../types/api.js"

/** A JSON object. With `unknown` in place of `any`, TypeScript would reject interfaces. */
export type Members = Record<string, any>

export interface Cancel {
  /** Cancels the call. */
  signal?: AbortSignal | undefined
}

export interface ClientOptions {
  /** The client calls a function for its first request, after each expiry, and after a call that gave no token. */
  token?: string | (() => string | Promise<string>) | undefined
  /** How long the client retries a request while the server is unavailable; 30,000 if absent. */
  retryMs?: number | undefined
  /**
   * The client closes a connection that is silent for this long; 15,000 if absent. Live streams send data every 5,000.
   * Only if it is absent does a client with several URLs probe a quiet node, and leave it earlier.
   */
  silenceMs?: number | undefined
  /** Whether the server may compress responses. Browsers always allow it. If absent, only React Native does too. */
  compression?: boolean | undefined
  /**
   * How `run.pipe` writes. If absent, it uses streamed requests once a probe has shown that they work, and otherwise about
   * ten batches a second. `true` always streams, so no proxy may buffer requests. `false` sends a batch for each round trip.
   */
  streamUploads?: boolean | undefined
  /** Replaces the runtime's `fetch`. `follow`, `answer` and `changes` need `response.body`. */
  fetch?: typeof fetch | undefined
}

/** What describes a session. `null` removes the title or the expiry. */
export interface About extends Cancel {
  /** The title that lists show. `null` removes it. */
  title?: string | null | undefined
  /** Your own data, by whose strings `list` can filter. `null` at a key is a value like any other. */
  metadata?: Members | undefined
  /** The server deletes the session this long after its last event. `null` removes the expiry. */
  ttlSeconds?: number | null | undefined
  /** The server deletes the session at this time, such as `2027-01-31T00:00:00Z`. */
  expiresAt?: string | null | undefined
}

/** Whom a session belongs to. */
export type Owner = Pick<Principal, "type" | "id"> & Partial<Principal>

export interface Owners {
  /** Whom the session belongs to. Only a service may name an owner, in its own tenant. `undefined` or `null` is an error. */
  owner?: Owner
  /** Further owners that an existing session may have, such as the backend or a team. */
  acceptedOwners?: readonly Owner[] | undefined
}

export interface OpenOptions extends About, Owners {}

export interface CreateOptions extends About {
  /** Whom the session belongs to. Only a service may name an owner, in its own tenant. `undefined` or `null` is an error. */
  owner?: Owner
  /** Any string except `.` and `..`; a random one if absent. */
  id?: string | undefined
  /** The session begins with the events of this one, up to `seq` or all. */
  fork?: { session: string; seq?: number | undefined } | undefined
}

export interface ForkOptions extends CreateOptions {
  /** The last event that the fork inherits; all events if absent. */
  seq?: number | undefined
}

export interface UpdateOptions extends About {
  /** Top-level keys to remove from the metadata. */
  removeMetadata?: readonly string[] | undefined
  /** The `version` that the session must have. */
  expectedVersion?: number | undefined
}

export interface DeleteOptions extends Cancel {
  /** Whether its forks are deleted too. */
  forks?: boolean | undefined
}

export interface RedactOptions extends Cancel {
  /** Whether the events are redacted in all forks that have them; `true` if absent. */
  forks?: boolean | undefined
  /** The `created_at` of the session that the seqs belong to; the present session if absent. */
  createdAt?: string | undefined
}

/** All but `worker` and `signal` are settings of the feed, which cannot change once it exists. */
export interface FeedOptions extends Cancel {
  /** Only events of these types, such as `run.*`. Other kinds of changes always arrive. */
  types?: readonly string[] | undefined
  /** `now` skips what has happened before the feed is created; `beginning` if absent. */
  start?: "beginning" | "now" | undefined
  /** Whether a fork also yields the events that it has from its source. */
  inherited?: boolean | undefined
  /** Only sessions whose ids match, such as `chats/*`. */
  pattern?: string | undefined
  /** Another worker takes over after this one has been silent for this long; 10 if absent. */
  leaseSeconds?: number | undefined
  /** A name that no other running worker has. A worker that restarts under its name need not wait for its lease. */
  worker?: string | undefined
}

export interface ListOptions extends Cancel {
  /** `recent` begins with the newest activity; `id` if absent. */
  order?: "id" | "recent" | undefined
  /** Only sessions whose metadata has these texts. `undefined` or `null` as a value is an error. */
  metadata?: Record<string, string>
  /** `true` lists only hidden sessions, and `all` includes them. */
  archived?: boolean | "all" | undefined
  /** Only forks of this session. `undefined` or `null` is an error. */
  forkedFrom?: string
  /** Only sessions of this owner. `undefined` or `null` is an error. */
  owner?: Owner
  /** `last_event` gives each session its newest event. */
  include?: "last_event" | undefined
  /** The number of sessions in one request. The loop continues with further requests. */
  limit?: number | undefined
}

/** What a token allows. */
export type Scope =
  | "session:create"
  | "session:read"
  | "session:append"
  | "session:post"
  | "session:stop"
  | "session:delete"
  | "auth:issue"

export interface TokenOptions extends Cancel {
  /** The user or agent, in the caller's tenant. */
  principal: Principal
  /** The permitted operations, such as `session:read`. `session:post` allows appends outside runs. */
  scopes: (Scope | (string & {}))[]
  /** The token reaches exactly these sessions, instead of the user's own. An agent needs exactly one. `undefined`, `null` or `[]` is an error. */
  sessionIds?: string[]
  /** The token also reaches the sessions of these owners. */
  ownerPrincipalIds?: string[] | undefined
  /** The token's lifetime; 600 if absent, and by default at most 900. */
  ttlSeconds?: number | undefined
}

export interface AppendOptions extends Cancel {
  /** The author, such as `user:7`. With a token, the server refuses any actor but the token's principal. */
  actor?: string | undefined
  /** An idempotency key: appends with the same key and content store one event, also in different runs. */
  key?: string | undefined
  /** Your own data about the event. */
  metadata?: Members | undefined
  /** Your own references, such as the id of a request. */
  refs?: Members | undefined
  /** Your own name for the event's origin. */
  source?: string | undefined
  /** The `last_seq` that the session must have. */
  expectedSeq?: number | undefined
  /** Whether the session takes no more events after this one. */
  close?: boolean | undefined
}

export interface BatchEvent extends Pick<AppendOptions, "actor" | "metadata" | "refs" | "source"> {
  /** Your own name for the kind of event, such as `message`. */
  type: string
  /** The content of the event. */
  payload?: Members | undefined
}

export interface BatchOptions extends Cancel {
  /** An idempotency key: the server stores a batch once for each key, also in different runs. */
  key?: string | undefined
  /** The `last_seq` that the session must have before the first event. */
  expectedSeq?: number | undefined
  /** Whether the session takes no more events after these. */
  close?: boolean | undefined
}

export interface ShowOptions extends Cancel {
  /** Only events of these types, such as `["message", "tool.*"]`. */
  types?: string[] | undefined
  /** Hides events of these types, such as `["task.*"]`, also if `types` names them. */
  excludeTypes?: readonly string[] | undefined
  /** The path of a string in the payload, such as `text`. Consecutive events that differ only there are merged. */
  join?: string | undefined
  /** Whether `join` also merges across hidden events. `first_seq` to `seq` then spans those too: never redact that range. */
  joinAcross?: boolean | undefined
  /** More names or paths of members in which joined events may differ. */
  joinIgnore?: string[] | string | undefined
  /** The `created_at` of the session that a cursor came from. Another session with its id is `resume_invalidated`. */
  createdAt?: string | undefined
}

export interface FollowOptions extends ShowOptions {
  /** Starts after this seq; 0 if absent. */
  cursor?: number | undefined
  /** Starts this many events before the end instead; 0 for only new events. */
  last?: number | undefined
}

export interface PageOptions extends FollowOptions {
  /** The events just before this seq. */
  before?: number | undefined
  /** The most events in the page; `last` or 100 if absent. With `cursor`, it is 1 to 1,000. */
  limit?: number | undefined
  /** Bytes of events at most, unless the page has only one. The page then takes one request, and may be short. */
  maxBytes?: number | undefined
}

export interface TurnOptions extends Cancel {
  /** The most questions and answers to return; 50 if absent. */
  last?: number | undefined
  /** The type of a question, whose payload has a `text`; `message` if absent. */
  questionType?: string | undefined
  /** The type of an answer's parts; `token` if absent. */
  answerType?: string | undefined
  /** The path of the text in parts of your own form; `text` if absent. The chunks of common providers need none. */
  join?: string | undefined
  /** The `created_at` that the session must have. Another session with its id is `resume_invalidated`. */
  createdAt?: string | undefined
}

export interface AnswerOptions extends ShowOptions {
  /** Starts with the runs that have ended after this seq. */
  since?: number | undefined
}

export interface RunOptions extends Cancel {
  /** A name for readers. */
  worker?: string | undefined
  /** The run's lease, which the client renews. The run is `lost` this long after a crash; 30 if absent. */
  ttlSeconds?: number | undefined
  /** Ends an active run, instead of failing with `run_active`. */
  takeover?: boolean | undefined
  /** A payload that the session appends if the run is lost. */
  onLost?: Members | undefined
  /** Your own data about the run. */
  metadata?: Members | undefined
  /** An idempotency key: a repeated start returns the same run. */
  key?: string | undefined
}

export interface StopOptions extends Cancel {
  /** A text for readers. */
  reason?: string | undefined
}

export interface EndOptions extends Cancel {
  /** If absent, `stopped` after a reader's stop, and otherwise `done`. */
  status?: "done" | "failed" | "stopped" | undefined
  /** A text for readers. */
  reason?: string | undefined
}
