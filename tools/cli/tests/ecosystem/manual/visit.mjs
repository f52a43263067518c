// A user's page, as far as it has to do with tokens. Its address is that of the backend.
const [backend, foreign] = process.argv.slice(2)
const fetch = globalThis.fetch
globalThis.fetch = (url, options) => fetch(new URL(url, backend), options)

const { connect } = await import('./page.ts')
const { starcite, signOut } = connect()
const otherTab = connect().starcite
const created = await globalThis.fetch('/chats', { method: 'POST', body: 'Hello' })
const chat = starcite.session(await created.text())
const forgery = await chat.append('token', { text: 'Forged' }).catch(error => error.code)
const { events } = await chat.events()
const refusal = await starcite.session(foreign).get().catch(error => error.code)

const reading = otherTab.session(chat.id).follow()
await reading.next()
signOut()
const ends = await Promise.all([chat.get(), reading.next()].map(call => call.catch(error => error.code)))
console.log(events[0].actor, forgery, refusal, ...ends)
