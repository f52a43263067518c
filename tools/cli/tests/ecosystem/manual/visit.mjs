// The page of the user u1, as far as it has to do with tokens. Its address is that of the backend.
import assert from 'node:assert/strict'

const [backend, foreign] = process.argv.slice(2)
const guestFetch = globalThis.fetch
globalThis.fetch = (url, options) =>
  String(url).startsWith('/')
    ? guestFetch(backend + url, { ...options, headers: { cookie: 'user=u1' } })
    : guestFetch(url, options)

const statusOf = response => response.text().then(() => response.status)
const message = id => ({ method: 'POST', body: JSON.stringify({ id, text: 'Hello' }) })
const send = id => fetch('/api/message', message(id)).then(statusOf)

const { connect } = await import('./connect.ts')
const { starcite, signOut } = connect()
const otherTab = connect().starcite
const chat = starcite.session(crypto.randomUUID())
assert.equal(await send(chat.id), 202)
let answer = ''
for await (const { type, payload } of chat.follow()) {
  if (type === 'token') answer += payload.text
  if (type === 'run.ended') break
}
assert.equal(answer, 'You wrote: Hello')
const { creator_principal, last_seq } = await chat.get()
assert.deepEqual(creator_principal, { tenant_id: 'acme', type: 'user', id: 'u1' })

await assert.rejects(chat.append('token', { text: 'Forged' }), { code: 'forbidden_scope' })
await assert.rejects(starcite.session(foreign).get(), { code: 'forbidden_session' })
assert.equal(await send(foreign), 403)
for (const path of ['/api/token', '/api/message']) {
  assert.equal(await guestFetch(backend + path, message(chat.id)).then(statusOf), 401)
}

const reading = otherTab.session(chat.id).follow({ cursor: last_seq - 1 })
await reading.next()
signOut()
await Promise.all([chat.get(), reading.next()].map(call => assert.rejects(call, { code: 'client_closed' })))
