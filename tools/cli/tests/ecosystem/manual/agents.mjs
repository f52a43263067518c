// A team works with the example's agents, in the language that the argument names. `agents.rs` sets the variables.
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, request as forward } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { Starcite, isRunEvent } from 'starcite'

const { SERVER_URL, RELAY_PORT, STARCITE_TOKEN } = process.env
const language = process.argv[2]
const program = language === 'py' ? 'python3' : 'node'
const backend = new Starcite(SERVER_URL, { token: STARCITE_TOKEN })
const chat = backend.session('ses_release')
const team = { type: 'service', id: 'team/42' }

async function until(what, look) {
  for (const deadline = Date.now() + 180_000; Date.now() < deadline; await sleep(100)) {
    const found = await look()
    if (found) return found
  }
  assert.fail(`Waited in vain until ${what}`)
}

// The example reaches the server through this relay, which records the pages and tails that it reads.
let reads = []
createServer((request, response) => {
  const { method, headers, url } = request
  const upstream = forward(SERVER_URL + url, { method, headers }, answer => {
    answer.pipe(response.writeHead(answer.statusCode, answer.headers))
    response.flushHeaders()
    if (!/\/(events|tail)\?/.test(url)) return
    const read = { session: url.split('/')[3], chunks: [] }
    reads.push(read)
    answer.on('data', chunk => read.chunks.push(chunk))
  })
  request.pipe(upstream).on('error', () => response.destroy())
  response.on('close', () => response.writableFinished || upstream.destroy())
}).listen(Number(RELAY_PORT), '127.0.0.1')

/** The library follows a run's own events, so those are left out. */
function checkEachEventWasReadOnce() {
  const events = reads.flatMap(({ session, chunks }) => {
    const found = [...Buffer.concat(chunks).toString().matchAll(/\{"seq":(\d+),"type":"(?!run\.)([^"]+)"/g)]
    return found.map(([, seq, type]) => `${session} ${seq} ${type}`)
  })
  assert.ok(events.length > 0)
  assert.deepEqual(events, [...new Set(events)])
  assert.ok(!events.some(event => event.endsWith('tool.output')))
  reads = []
}

// The model. The test answers each of its requests, except those for a review.
const requests = []
const WORDS = Array.from({ length: 20 }, (_, n) => `w${n} `)
const bothReviews = Promise.withResolvers()
let reviews = 0
const model = createServer(async (request, response) => {
  const body = await json(request)
  if (!body.stream) return requests.push({ ...body, response })
  response.writeHead(200, { 'content-type': 'text/event-stream' })
  if (++reviews === 2) bothReviews.resolve()
  await bothReviews.promise
  for (const delta of [body.input, ...WORDS]) {
    response.write(`data: ${JSON.stringify({ type: 'response.output_text.delta', delta })}\n\n`)
    await sleep(10)
  }
  response.end()
}).listen(0, '127.0.0.1')
await once(model, 'listening')

const asked = agent => until(`the ${agent} calls its model`, () => {
  const request = requests.shift()
  if (request) assert.equal(request.tools.length === 1 ? 'researcher' : 'coder', agent)
  return request
})
function reply({ response }, ...output) {
  response.writeHead(200, { 'content-type': 'application/json' })
  response.end(JSON.stringify({ id: 'resp_1', object: 'response', status: 'completed', output }))
}
const call = (name, subject, call_id = subject) => ({ type: 'function_call', call_id, name, arguments: JSON.stringify({ subject }) })
const words = text => ({ type: 'message', role: 'assistant', content: [{ type: 'output_text', text, annotations: [] }] })
const outputOf = ({ input }, id) => input.findLast(item => item.call_id === id).output
const heard = ({ input }) => input.filter(item => item.role === 'user').map(item => item.content)

const env = { ...process.env, OPENAI_BASE_URL: `http://127.0.0.1:${model.address().port}/v1` }
const startWorker = () => spawn(program, [`worker.${language}`], { env, stdio: 'inherit' })
/** Only the killed worker's runs must lapse. Any other could do so while a busy machine holds up its renewal. */
function prolongRuns() {
  const text = readFileSync(`agent.${language}`, 'utf8')
  const prolonged = text.replace(/(ttlSeconds: |ttl_seconds=)10\b/, (_, name) => `${name}600`)
  assert.notEqual(prolonged, text)
  writeFileSync(`agent.${language}`, prolonged)
}
async function member(...words) {
  const options = { env, maxBuffer: 2 ** 24 }
  return (await promisify(execFile)(program, [`member.${language}`, ...words.map(String)], options)).stdout
}

async function as(actor, scope, session = chat) {
  const [type, id] = actor.split(':')
  const wanted = { principal: { tenant_id: 'acme', type, id }, sessionIds: [session.id], scopes: ['session:read', scope] }
  return new Starcite(SERVER_URL, { token: (await backend.issueToken(wanted)).token }).session(session.id)
}
const stored = async (session, ...types) => (await session.events({ types, last: 2000 })).events
const newest = async (session, type) => (await session.events({ types: [type], last: 1 })).events[0]
const statuses = async session => (await stored(session, 'run.ended')).filter(isRunEvent).map(({ payload }) => payload.status)
const seqOf = async id => (await stored(chat, 'step')).findLast(({ payload }) => payload.call_id === id).seq
const rests = (session = chat) => until('the run ends', async () => !(await session.get()).run)
const newestTask = async () => backend.session((await newest(chat, 'task')).payload.session)

async function parallelToolsSurviveTheirWorker() {
  await member('ann', 'say', 'Release it')
  const suite = 'é'.repeat(50)
  const tools = [call('test', suite, 'suite'), call('review', 'api'), call('review', 'docs'), call('research', 'cause')]
  reply(await asked('coder'), ...tools, call('deploy', 'v2'), call('unknown', 'tool'))
  reply(await asked('researcher'), call('test', 'bisect'))
  const interrupted = await asked('researcher')
  await until('the other tools have finished', async () => (await stored(chat, 'tool.result')).length === 4)
  worker.kill('SIGKILL')
  await once(worker, 'exit')
  checkEachEventWasReadOnce()

  const output = await member('bob', 'output', await seqOf('suite'))
  assert.ok(output === Array.from({ length: 5000 }, (_, n) => `ok ${n} - ${suite}\n`).join(''))
  const sizes = (await stored(chat, 'tool.output')).map(({ payload }) => Buffer.byteLength(payload.text))
  assert.deepEqual(sizes.map(size => Math.round(size / 1024)), [200, 200, 141])
  assert.equal(await member('bob', 'review', await seqOf('api')), `Review api${WORDS.join('')}\n`)
  await member('bob', 'say', 'Carefully')
  reads = []

  prolongRuns()
  worker = startWorker()
  const repeated = await asked('researcher')
  assert.deepEqual(repeated.input, interrupted.input)
  reply(repeated, words('A race.'))
  await rests()
  assert.deepEqual(await statuses(chat), ['lost', 'done'])
  assert.deepEqual([(await stored(chat, 'tool.result')).length, (await stored(chat, 'task')).length], [5, 1])
  const { creator_principal, metadata } = await (await newestTask()).get()
  assert.deepEqual([creator_principal.id, metadata.parent], [team.id, chat.id])
}

/** Everybody but the members decides, and a member writes what only an agent or the server may. */
async function forge(call, isApproved) {
  for (const actor of ['agent:coder', 'agent:ann', 'user:eve']) {
    const forger = await as(actor, actor === 'user:eve' ? 'session:post' : 'session:append')
    await forger.append('approval', { call, isApproved }, actor === 'agent:coder' ? { key: String(call) } : {})
    await forger.append('message', { text: 'forged' })
    await assert.rejects(forger.append('approval', { call, isApproved }, { actor: 'user:ann' }), { code: 'invalid_event' })
  }
  const bob = await as('user:bob', 'session:post')
  await bob.append('approval', { call: [call], isApproved })
  await bob.append('step', words('forged'), { refs: { seen: 0 } })
  await bob.append('tool.result', { call, text: 'forged' })
  await bob.append('run.ended', { status: 'failed' })
  await assert.rejects(bob.begin({ takeover: true }), { code: 'forbidden_scope' })
}

async function onlyAMemberDecides() {
  const deploy = await seqOf('v2')
  await forge(deploy, false)
  // The worker waits for this run, and then finds both decisions.
  await chat.run(async () => {
    await member('ann', 'approve', deploy)
    await member('bob', 'refuse', deploy)
  })
  const request = await asked('coder')
  const outputs = ['v2', 'cause', 'docs', 'tool'].map(id => outputOf(request, id))
  assert.deepEqual(outputs, ['Deployed v2.', 'A race.', `Review docs${WORDS.join('')}`, 'The tool failed: There is no tool unknown'])
  assert.equal(outputOf(request, 'suite').length, 1000)
  assert.deepEqual(heard(request), ['user:ann: "Release it"', 'user:bob: "Carefully"'])
  assert.ok(!JSON.stringify(request.input).includes('forged'))

  // An approval does not cover another call with the same id.
  reply(request, call('deploy', 'v3', 'v2'))
  await rests()
  await forge(await seqOf('v2'), true)
  await member('bob', 'refuse', await seqOf('v2'))
  const refused = await asked('coder')
  assert.equal(outputOf(refused, 'v2'), 'A member refused this.')
  reply(refused, words('Released.'))
  await rests()
  checkEachEventWasReadOnce()
}

async function aForkInheritsNoApproval() {
  const approval = (await stored(chat, 'approval')).find(({ actor }) => actor === 'user:ann')
  const fork = await chat.fork({ seq: approval.seq, owner: team })
  await (await as('user:bob', 'session:post', fork)).append('approval', { ...approval.payload, isApproved: false })
  const request = await asked('coder')
  assert.equal(outputOf(request, 'v2'), 'A member refused this.')
  reply(request, words('Not released.'))
  await rests(fork)
}

async function aStopReachesTheSubAgent() {
  await member('ann', 'say', 'Why?')
  reply(await asked('coder'), call('research', 'first'))
  await asked('researcher')
  await (await as('user:bob', 'session:stop', await newestTask())).stop()
  const request = await asked('coder')
  assert.equal(outputOf(request, 'first'), 'A member stopped the research.')

  reply(request, call('research', 'second'))
  const { response } = await asked('researcher')
  await (await as('user:bob', 'session:stop')).stop()
  await until("the sub-agent's call is aborted", () => response.destroyed)
  const task = await newestTask()
  await Promise.all([rests(), rests(task)])
  assert.deepEqual([(await statuses(chat)).at(-1), await statuses(task)], ['stopped', ['failed']])
}

async function theModelForgetsRedactedText() {
  await chat.redact((await newest(chat, 'message')).seq)
  await member('ann', 'say', 'Go on')
  const request = await asked('coder')
  assert.deepEqual(heard(request).slice(2), ['user:ann: "Go on"'])
  assert.match(outputOf(request, 'second'), /interrupted/)
  reply(request, words('Done.'))
  await rests()
}

async function aLongChatOpensWithoutItsOutputs(calls) {
  await chat.delete()
  await member('ann', 'say', 'Test everything')
  reads = []
  let request = await asked('coder')
  assert.equal(request.input.length, 1, 'the id belongs to a new session')
  for (let done = 0; done < calls; done += 50) {
    reply(request, ...Array.from({ length: 50 }, (_, n) => call('test', `t${done + n}`)))
    request = await asked('coder')
  }
  reply(request, words('All pass.'))
  await rests()
  worker.kill('SIGKILL')
  await once(worker, 'exit')
  checkEachEventWasReadOnce()

  const start = performance.now()
  const lines = (await member('bob', 'show')).trimEnd().split('\n')
  // A request also ends after a second among hidden events.
  const requestsMax = Math.ceil(lines.length / 1000) + Math.floor((performance.now() - start) / 1000)
  assert.ok(reads.length <= requestsMax, `${reads.length} requests`)
  assert.equal(lines.filter(line => line.includes(' agent:coder tool.result ')).length, calls)
  assert.ok(!lines.some(line => line.includes(' tool.output ')))
}

let worker = startWorker()
process.on('exit', () => worker.kill('SIGKILL'))
await parallelToolsSurviveTheirWorker()
await onlyAMemberDecides()
await aForkInheritsNoApproval()
await aStopReachesTheSubAgent()
await theModelForgetsRedactedText()
// The outputs of 800 calls have 56 MB. One language suffices to show how the server reads them.
await aLongChatOpensWithoutItsOutputs(language === 'ts' ? 800 : 50)
process.exit()
