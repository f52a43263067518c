// The package as its users get it.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { mkdir, readFile, readdir, symlink, writeFile } from "node:fs/promises"
import { join } from "node:path"
import { test } from "node:test"
import { promisify } from "node:util"
import { bundle } from "../scripts/bundle.js"
import { API_FILE, apiTypes, moduleTypes, root, tsc } from "../scripts/declarations.js"
import { folder, serve } from "./server.js"

const execute = promisify(execFile)

test("the single file has the code of the modules, and exports only the public names", async () => {
  const isCurrent = (await readFile(join(root, "starcite.js"), "utf8")) === bundle()
  assert.ok(
    isCurrent,
    "starcite.js is out of date: edit src/core/, and then npm run bundle writes it",
  )
  assert.deepEqual(Object.keys(await import("../starcite.js")), [
    "Run",
    "Session",
    "Starcite",
    "StarciteError",
    "isRunEvent",
  ])
})

test("the declarations are those of the code and of the server", async context => {
  const server = await serve(context)
  await server.ready()
  const made = { ...moduleTypes(), [API_FILE]: await apiTypes(server.url) }
  const entries = await readdir(join(root, "types"), { recursive: true })
  const stored = entries.filter(name => name.includes(".")).map(name => `types/${name}`)
  assert.deepEqual(stored.sort(), Object.keys(made).sort(), "npm run types writes all of types/")
  for (const [file, text] of Object.entries(made)) {
    assert.equal(
      await readFile(join(root, file), "utf8"),
      text,
      `${file} is out of date: npm run types writes it`,
    )
  }
})

const program = `
import { Starcite, StarciteError, isRunEvent, type ChatTurn, type Event } from "starcite"

interface Message {
  text: string
}

export async function useInterfaces(starcite: Starcite, message: Message): Promise<string[]> {
  const chat = await starcite.create({ metadata: message })
  await chat.append("message", message, { metadata: message, refs: message })
  await chat.run(run => run.appendBatch([{ type: "message", payload: message }]), { onLost: message })
  // @ts-expect-error a payload is an object
  await chat.append("message", "hi")
  const { events, created_at } = await chat.events<Message>({ last: 1 })
  const read: Message[] = events.filter(event => !isRunEvent(event)).map(({ payload }) => payload)
  for await (const { payload } of chat.follow<Message>({ createdAt: created_at })) read.push(payload)
  for await (const payload of chat.answer<Message>()) read.push(payload)
  for await (const change of starcite.feed<Message>("search", { types: ["message"] })) {
    if (change.kind === "event") read.push(change.event.payload)
    // @ts-expect-error a deleted session has no record
    if (change.kind === "deleted") read.push(change.session)
  }
  // @ts-expect-error without a type argument, members are unknown
  const text: string = (await chat.events()).events[0].payload.text
  return [text, ...read.map(({ text }) => text)]
}

export async function usePerUser(token?: string, signal?: AbortSignal): Promise<ChatTurn[]> {
  const starcite = new Starcite("", { token })
  // @ts-expect-error a filter without a value would list other users' sessions
  starcite.list({ owner: undefined })
  return starcite.session("a").turns({ signal }).finally(() => starcite.close())
}

export async function use(starcite: Starcite): Promise<number> {
  const chat = await starcite.create({ title: "Chat" })
  const { seq } = await chat.append("message", { text: "hi" })
  const seen: Event[] = []
  for await (const event of chat.follow({ last: 50, types: ["message"] })) seen.push(event)
  const text: string | undefined = await chat.run(async run => await run.pipe(["a"]))
  // @ts-expect-error there is no such option
  await chat.events({ first: 1 })
  try {
    await chat.get()
  } catch (error) {
    if (error instanceof StarciteError) return error.status
  }
  return seq + (text ?? "").length
}
`
const adapters = `
import type { SessionStore } from "@anthropic-ai/claude-agent-sdk"
import type { BaseCheckpointSaver } from "@langchain/langgraph"
import type { EventStore } from "@modelcontextprotocol/server"
import type { ResumableStreamStore } from "assistant-stream/resumable"
import type { ResumableStreamContext } from "resumable-stream"
import { Starcite } from "starcite"
import { createResumableStreamStore } from "starcite/assistant-ui"
import { createSessionStore } from "starcite/claude-agent-sdk"
import { StarciteSaver } from "starcite/langgraph"
import { createEventStore } from "starcite/mcp"
import { createResumableStreamContext } from "starcite/resumable-stream"

const starcite = new Starcite("http://127.0.0.1:4000", { token: async () => "t" })
export const transcripts: SessionStore = createSessionStore(starcite, { ttlSeconds: 60 })
export const checkpointer: BaseCheckpointSaver = new StarciteSaver(starcite, { prefix: "app" })
export const context: ResumableStreamContext = createResumableStreamContext(starcite)
export const events: EventStore = createEventStore(starcite, "s")
export const store: ResumableStreamStore = createResumableStreamStore(starcite)
`
const chat = `
import { useChat } from "@ai-sdk/react"
import { convertToModelMessages, streamText, toUIMessageStream, tool, jsonSchema, type UIMessage } from "ai"
import { Starcite } from "starcite"
import { StarciteChatTransport, addMessage, loadMessages, respond, type MessageDetails, type MessageVersion } from "starcite/ai"
import { useStoredChat } from "starcite/ai/react"
import * as svelte from "starcite/ai/svelte"
import * as vue from "starcite/ai/vue"
// Svelte's Chat has the same base class, but from another version of the AI SDK.
import { Chat } from "@ai-sdk/react"
import { useChat as useVueChat } from "@ai-sdk/vue"

type Message = UIMessage<{ mood: string }>
const starcite = new Starcite()
const tools = { where: tool({ inputSchema: jsonSchema<{ city: string }>({}), execute: ({ city }) => city }) }

export const plain = (request: Request): Promise<Response> =>
  respond(starcite, request, async ({ messages, abortSignal }) =>
    streamText({ model: "m", tools, messages: await convertToModelMessages(messages), abortSignal }),
  )
export const typed = (request: Request) =>
  respond<Message>(starcite, request, ({ messages, addUsage }) => {
    const { stream } = streamText({ model: "m", onStepEnd: step => addUsage(step.usage), prompt: messages[0].metadata?.mood ?? "" })
    return toUIMessageStream({ stream })
  })

const [transport, typedTransport] = [new StarciteChatTransport(starcite, "a"), new StarciteChatTransport<Message>(starcite, "b")]
export const disconnect: () => void = transport.connect(useChat({ id: transport.id, transport }))
typedTransport.connect(useChat<Message>({ id: "b", transport: typedTransport }))
export const details: MessageDetails | undefined = useStoredChat(useChat<Message>(), typedTransport).details.a
export const queued: Message[] = useStoredChat(useChat<Message>(), typedTransport).queued
export const queuing = (api?: string) => new StarciteChatTransport(starcite, "c", { api, queue: true })
export const versions: MessageVersion<Message>[] = await typedTransport.listVersions("a")
export const hasOlder: boolean = vue.useStoredChat(useVueChat({ transport }), transport).value.hasOlder
svelte.useStoredChat(new Chat({ transport }), transport).subscribe(state => state.hasOlder)

const { id } = await addMessage(starcite.session("b"), { role: "assistant", parts: [{ type: "text", text: "Hi" }] })
const loaded = await loadMessages<Message>(starcite.session("b"))
export const read: [string | undefined, number | undefined] = [loaded.messages[0].metadata?.mood, loaded.details[id]?.usage?.totalTokens]
`

test("a TypeScript project can install and use it", async context => {
  const dir = await folder(context)
  await execute("npm", ["pack", "--pack-destination", dir], { cwd: root })
  const [file] = await readdir(dir)
  await writeFile(join(dir, "package.json"), '{"type": "module"}')
  // As npm installs it, which takes seconds.
  await mkdir(join(dir, "node_modules"))
  await execute("tar", ["-xf", file, "-C", "node_modules", "--transform", "s/^package/starcite/"], {
    cwd: dir,
  })
  const installed = await readdir(join(dir, "node_modules/starcite"))
  assert.deepEqual(installed, [
    "LICENSE",
    "README.md",
    "package.json",
    "src",
    "starcite.js",
    "types",
  ])

  const run = 'import { Starcite } from "starcite"; console.log(new Starcite().session("a").id)'
  assert.equal(
    (await execute("node", ["--input-type=module", "-e", run], { cwd: dir })).stdout,
    "a\n",
  )

  for (const name of [
    "@ai-sdk",
    "@anthropic-ai",
    "@langchain",
    "@modelcontextprotocol",
    "ai",
    "assistant-stream",
    "resumable-stream",
    "svelte",
    "vue",
  ]) {
    await symlink(join(root, "node_modules", name), join(dir, "node_modules", name))
  }
  await writeFile(join(dir, "use.ts"), program)
  await writeFile(join(dir, "adapters.ts"), adapters)
  await writeFile(join(dir, "chat.ts"), chat)
  const options = [
    "--exactOptionalPropertyTypes",
    "--noEmit",
    "--strict",
    "--target",
    "es2022",
    "--module",
    "nodenext",
    "--lib",
    "es2022,dom",
  ]
  const compile = (...rest) =>
    execute("node", [tsc, ...options, ...rest], { cwd: dir }).catch(({ stdout }) =>
      assert.fail(stdout),
    )
  // Declarations of other packages may need what is not installed here.
  await Promise.all([compile("use.ts"), compile("adapters.ts", "chat.ts", "--skipLibCheck")])
})

test("the example of the README works", async context => {
  const server = await serve(context)
  await server.ready()
  const [, example] = /```js\n(.*?)```/s.exec(await readFile(join(root, "README.md"), "utf8"))
  const program = example.replace("http://127.0.0.1:4000", server.url)
  const { stdout } = await execute("node", ["--input-type=module", "-e", program], { cwd: root })
  assert.match(stdout, /^message .*\nrun.started .*\ntoken { text: 'Blue ' }\n/)
  assert.match(stdout, /run.ended/)
})
