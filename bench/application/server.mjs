/**
 * The application server between browsers and PostgreSQL with Valkey, for `starcite-bench product`.
 * It has no framework, so that it adds as little as possible to the peer's CPU time. The workers
 * that write answers use both databases directly.
 */
import { Buffer } from "node:buffer"
import { readFileSync } from "node:fs"
import { createServer } from "node:https"
import process from "node:process"
import { json } from "node:stream/consumers"
import { gzipSync } from "node:zlib"

import { Redis } from "ioredis"
import { createRemoteJWKSet, jwtVerify } from "jose"
import pg from "pg"

/**
 * @typedef {import("node:http").IncomingMessage} Request
 * @typedef {import("node:http").ServerResponse} Response
 * @typedef {{ host: string, port: number }} Address
 *
 * @typedef {object} Settings
 * @property {Address} listen
 * @property {Address} valkey
 * @property {string} postgres
 * @property {number} idle_seconds
 * @property {{ cert: string, key: string }} tls
 * @property {{ issuer: string, audience: string, keys: string }} jwt
 */

/** Starcite compresses from the same size on, at the same level. */
const GZIP_BYTES_MIN = 8192
const GZIP_LEVEL = 1
const VERIFIED_MAX = 100_000
const POSTGRES_CONNECTIONS = 16
const HEARTBEAT_MILLIS = 5_000

const OWN = "id = $1 and owner = $2"
const STATEMENTS = {
  create: "insert into chats (id, owner, title) values ($1, $2, $3) returning id",
  delete: `delete from chats where ${OWN} returning id`,
  stream: `select stream from chats where ${OWN}`,
  sidebar: `select id, title, updated_at::text as updated from chats
    where owner = $1 order by updated_at desc limit $2`,
  messages: `select seq::int as position, role, body, created_at::text from messages
    where chat = (select id from chats where ${OWN}) order by seq desc limit $3`,
  ask: `with chat as (update chats set length = length + 1, updated_at = now()
      where ${OWN} returning id, length)
    insert into messages (chat, seq, role, body) select id, length, 'user', $3 from chat
    returning seq::int`,
}

/** @type {Settings} */
const settings = JSON.parse(readFileSync(process.argv[2], "utf8"))
const keys = createRemoteJWKSet(new URL(settings.jwt.keys))
const postgres = new pg.Pool({
  connectionString: settings.postgres,
  max: POSTGRES_CONNECTIONS,
  idleTimeoutMillis: 0,
})
/** @type {Redis[]} A blocking read occupies its connection. */
const idleReaders = []
/** @type {Map<string, import("jose").JWTPayload>} A signature costs more than most requests. */
const verified = new Map()

const keepAliveTimeout = 1000 * settings.idle_seconds
createServer({ ...settings.tls, keepAliveTimeout }, (request, response) => {
  route(request, response).catch(error => {
    console.error(error)
    if (response.headersSent) response.destroy()
    else send(response, 500, { error: String(error) })
  })
}).listen(settings.listen)

/**
 * @param {Request} request
 * @param {Response} response
 */
async function route(request, response) {
  const user = await authenticate(request)
  if (!user) return send(response, 401, { error: "unauthorized" })

  const { pathname, searchParams } = new URL(request.url ?? "", "https://localhost")
  const [, collection, chat, part] = pathname.split("/")
  const limit = searchParams.get("limit")
  const input = /** @type {Record<string, string>} */ (
    request.method === "POST" ? await json(request) : {}
  )

  switch ([request.method, collection, chat && "ID", part].join(" ").trimEnd()) {
    case "GET chats":
      return send(response, 200, await query("sidebar", user, limit))
    case "POST chats":
      return sendRow(response, await query("create", input.id, user, input.title))
    case "DELETE chats ID":
      return sendRow(response, await query("delete", chat, user))
    case "GET chats ID messages":
      return send(response, 200, (await query("messages", chat, user, limit)).reverse())
    case "POST chats ID messages":
      return sendRow(response, await query("ask", chat, user, input.text))
    case "GET chats ID stream": {
      const [row] = await query("stream", chat, user)
      if (!row?.stream) return void response.writeHead(204).end()
      return follow(response, row.stream, String(request.headers["last-event-id"] ?? 0))
    }
    default:
      return sendRow(response, [])
  }
}

/**
 * Returns the user of a valid access token.
 * @param {Request} request
 */
async function authenticate(request) {
  const token = request.headers.authorization?.slice("Bearer ".length) ?? ""
  let claims = verified.get(token)
  if (!claims) {
    claims = (await jwtVerify(token, keys, settings.jwt).catch(() => undefined))?.payload
    if (!claims) return undefined
    if (verified.size === VERIFIED_MAX) verified.clear()
    verified.set(token, claims)
  }
  return Date.now() < 1000 * (claims.exp ?? 0) ? claims.sub : undefined
}

/**
 * Runs a statement, which each connection prepares once.
 * @param {keyof typeof STATEMENTS} name
 * @param {unknown[]} values
 */
async function query(name, ...values) {
  return (await postgres.query({ name, text: STATEMENTS[name], values })).rows
}

/**
 * Sends a live answer as server-sent events.
 * @param {Response} response
 * @param {string} stream
 * @param {string} cursor
 */
async function follow(response, stream, cursor) {
  const reader = idleReaders.pop() ?? new Redis({ ...settings.valkey, enableReadyCheck: false })

  try {
    // As with Starcite, the headers say that the store has responded.
    await reader.xlen(stream)
    response.writeHead(200, { "content-type": "text/event-stream" }).flushHeaders()
    while (!response.destroyed) {
      const streams = await reader.xread("BLOCK", HEARTBEAT_MILLIS, "STREAMS", stream, cursor)
      let events = ""
      for (const [id, [field, payload]] of streams?.[0][1] ?? []) {
        if (field === "end") return void response.end(events)
        events += `id: ${id}\ndata: ${payload}\n\n`
        cursor = id
      }
      response.write(events || ":\n\n")
    }
  } finally {
    idleReaders.push(reader)
  }
}

/**
 * @param {Response} response
 * @param {unknown[]} rows
 */
function sendRow(response, [row]) {
  send(response, row ? 200 : 404, row ?? { error: "not found" })
}

/**
 * @param {Response} response
 * @param {number} status
 * @param {unknown} value
 */
function send(response, status, value) {
  let body = Buffer.from(JSON.stringify(value))
  if (GZIP_BYTES_MIN <= body.length && response.req.headers["accept-encoding"]?.includes("gzip")) {
    // For a page, the thread pool would only add wake-ups.
    body = gzipSync(body, { level: GZIP_LEVEL })
    response.setHeader("content-encoding", "gzip")
  }
  response.writeHead(status, { "content-type": "application/json", "content-length": body.length })
  response.end(body)
}
