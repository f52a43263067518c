// Pages of useChat, in front of the route and the agent of docs/examples/pydantic-ai.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { setTimeout } from 'node:timers/promises'
import { Chat } from '@ai-sdk/react'
import { isToolUIPart, lastAssistantMessageIsCompleteWithApprovalResponses } from 'ai'
import { Starcite } from 'starcite'
import { StarciteChatTransport, loadMessages } from 'starcite/ai'
import { POST } from './route.ts'

const [url, agentPort] = process.argv.slice(2)
const starcite = new Starcite(url)
const uvicorn = ['-u', '-m', 'uvicorn', 'observed_agent:app', '--port', agentPort, '--no-access-log']
// On a busy machine, the agent could close an idle connection that the route is about to use.
const agent = spawn('python3', [...uvicorn, '--timeout-keep-alive', '600'], { stdio: ['ignore', 'pipe', 'inherit'] })
process.on('exit', () => agent.kill('SIGKILL'))
let printed = ''
agent.stdout.on('data', data => (printed += data))
const timesPrinted = text => printed.split(text).length - 1

async function until(condition) {
  for (const deadline = Date.now() + 90_000; !(await condition()); await setTimeout(50)) {
    assert.ok(Date.now() < deadline, `timed out: ${condition}`)
  }
}

function openPage(id) {
  const fetch = (_, request) => POST(new Request('http://app/api/chat', request))
  const transport = new StarciteChatTransport(starcite, id, { fetch })
  const sendAutomaticallyWhen = lastAssistantMessageIsCompleteWithApprovalResponses
  const chat = new Chat({ id, transport, sendAutomaticallyWhen })
  transport.connect(chat)
  return chat
}

const textOf = message => (message?.parts ?? []).map(part => part.text ?? '').join('').trim()
const callOf = message => message?.parts.find(isToolUIPart)

/** Waits until the newest answer has a status and a text, and returns the stored messages. */
async function stored({ id }, status, text) {
  let chat
  await until(async () => {
    chat = await loadMessages(starcite.session(id))
    return chat.lastStatus === status && text.test(textOf(chat.messages.at(-1)))
  }).catch(error => assert.fail(`${error.message}\nstored: ${JSON.stringify(chat)}`))
  return chat.messages
}

/** Asks for a tool, and returns a second page that shows the request for approval. */
async function requestApproval(id, tool = 'book') {
  await openPage(id).sendMessage({ text: tool })
  const page = openPage(id)
  await until(() => page.status === 'ready' && callOf(page.lastMessage)?.state === 'approval-requested')
  return page
}

const decide = (page, approved) =>
  page.addToolApprovalResponse({ id: callOf(page.lastMessage).approval.id, approved })

async function onlyTheRouteReachesTheAgent() {
  const post = () => fetch(`http://127.0.0.1:${agentPort}/chat`, { method: 'POST' })
  // The first start compiles all of the agent's packages.
  while (!(await post().catch(() => setTimeout(200)))) assert.equal(agent.exitCode ?? agent.signalCode, null)
  assert.equal((await post()).status, 401)
}

async function theModelGetsTheStoredHistory() {
  const page = openPage('history')
  await page.sendMessage({ text: 'weather' })
  await page.sendMessage({ text: 'recite' })
  const recited = 'weather|tool-call|It rains in Oslo.|I read: It rains in Oslo.|recite'
  assert.equal(textOf(page.lastMessage), recited)
  await page.regenerate()
  assert.deepEqual(page.messages.slice(2).map(textOf), ['recite', recited])
}

async function anApprovedToolRunsOnce() {
  const page = await requestApproval('approved')
  const other = openPage('approved')
  await until(() => callOf(other.lastMessage))
  assert.equal(timesPrinted('Booking'), 0)
  await Promise.all([decide(page, true), decide(other, true)])
  const messages = await stored(page, 'done', /Booked a hotel in Oslo/)
  assert.deepEqual([messages.length, callOf(messages[1]).state], [2, 'output-available'])
  await until(() => page.status === 'ready')
  await page.sendMessage({ text: 'Thanks' })
  await stored(page, 'done', /Thanks/)
  assert.equal(timesPrinted('Booking'), 1)
}

async function aDeniedToolDoesNotRun() {
  const page = await requestApproval('denied')
  await decide(page, false)
  const messages = await stored(page, 'done', /denied/)
  assert.equal(callOf(messages[1]).state, 'output-denied')

  const ignoring = await requestApproval('ignored')
  await ignoring.sendMessage({ text: 'recite' })
  await stored(ignoring, 'done', /^book\|tool-call\|.*denied.*\|recite$/)
  assert.equal(timesPrinted('Booking'), 1)
}

async function aStopInAnotherTabEndsTheModelsCall() {
  const page = openPage('stopped')
  const sent = page.sendMessage({ text: 'hang' })
  const other = openPage('stopped')
  await until(() => other.status === 'streaming' && textOf(other.lastMessage) === 'Thinking')
  await other.stop()
  await until(() => timesPrinted("The model's call has ended") === 1)
  await stored(page, 'stopped', /^Thinking$/)
  await sent
  await page.sendMessage({ text: 'recite' })
  await stored(page, 'done', /^hang\|Thinking\|recite$/)
}

async function aChatContinuesAfterAStopInAnApprovedTool() {
  const page = await requestApproval('interrupted', 'linger')
  await decide(page, true)
  await until(() => page.status !== 'ready' && timesPrinted('The tool has begun') === 1)
  await page.stop()
  await until(() => timesPrinted('The tool has ended') === 1)
  await stored(page, 'stopped', /^$/)
  await until(() => page.status === 'ready')
  await page.sendMessage({ text: 'recite' })
  await stored(page, 'done', /outcome is unknown.*\|recite$/)
  assert.equal(timesPrinted('The tool has begun'), 1)
}

async function aFailureFailsTheAnswer() {
  const page = openPage('failed')
  await page.sendMessage({ text: 'fail' })
  await stored(page, 'failed', /^Almost$/)
}

async function aCrashOfTheAgentFailsTheAnswer() {
  const page = openPage('crashed')
  void page.sendMessage({ text: 'hang' })
  await until(() => textOf(page.lastMessage) === 'Thinking')
  agent.kill('SIGKILL')
  await stored(page, 'failed', /^Thinking$/)
}

await onlyTheRouteReachesTheAgent()
await theModelGetsTheStoredHistory()
await anApprovedToolRunsOnce()
await aDeniedToolDoesNotRun()
await aStopInAnotherTabEndsTheModelsCall()
await aChatContinuesAfterAStopInAnApprovedTool()
await aFailureFailsTheAnswer()
await aCrashOfTheAgentFailsTheAnswer()
// The pages still follow their chats.
process.exit()
