// Which chats a request reaches, with each kind of token in the route.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { after, test } from "node:test"
import { listVersions, loadMessages, respond } from "../src/ai/index.js"
import { Starcite } from "../starcite.js"
import { guideCode, route, textsOf, words } from "./ai/pages.js"
import { user } from "./frameworks.js"
import { serveWithTokens } from "./issuer.js"

const { server, sign } = await serveWithTokens({ after })
const backend = new Starcite(server.url, { token: sign(3600) })
const [ANN, BOB] = ["ann", "bob"].map(id => ({ type: "user", id }))
const question = id => ({ id, role: "user", parts: [{ type: "text", text: id }] })
const asking = (id, text) => ({ id, messages: [question(text)] })
const generate = () => ReadableStream.from(words("Fine"))

/** The status and the error of a request, once its answer has ended. */
async function post(client, options, body, output = generate) {
  const init = { method: "POST", body: JSON.stringify(body) }
  const response = await route(client, output, options)("", init)
  return (await response.json()).error ?? response.status
}

const creatorOf = async session => {
  const { type, id } = (await session.get()).creator_principal
  return { type, id }
}

test("a backend's token needs to know whose request it serves", async () => {
  const env = { ...process.env, SECRET_KEY_BASE: "0123456789abcdef".repeat(3) }
  const settings = {
    env: { ...env, STARCITE_AUTH_BACKEND_TOKENS: "true" },
    encoding: "utf8",
    stdio: "pipe",
  }
  const args = ["token", "--env-file", "/dev/null", "--tenant", "acme", "--name", "user:ann"]
  const tokens = [
    execFileSync(process.env.STARCITE, args, settings),
    ...["service", "svc", "org"].map(type => sign(3600, { sub: `${type}:backend` })),
    async () => sign(3600),
    "opaque",
  ]
  for (const token of tokens) {
    await assert.rejects(post(new Starcite(server.url, { token }), {}, asking("none", "q")), {
      name: "TypeError",
      message: /`\{ owner: .* `\{ anyOwner: true \}`/,
    })
  }
  for (const owner of [undefined, null, "ann", { type: "user" }]) {
    await assert.rejects(post(backend, { owner, anyOwner: true }, asking("none", "q")), TypeError)
  }
  await assert.rejects(backend.session("none").get(), { code: "session_not_found" })
})

test("the guide's route creates a chat for its user, who is the author", async () => {
  const scope = { backend, respond, generate, signedInUserId: "ann" }
  const handle = new Function("request", ...Object.keys(scope), await guideCode("signedInUserId }"))
  const init = { method: "POST", body: JSON.stringify(asking("guide", "q")) }
  await (await handle(new Request("http://app/", init), ...Object.values(scope))).text()

  const reader = await user(backend, server.url, "ann", ["read"])
  const { details } = await loadMessages(reader.session("guide"))
  assert.deepEqual(
    Object.values(details).map(({ author }) => author),
    ["user:ann", "user:ann"],
  )
})

test("no kind of request has an effect on another owner's chat", async () => {
  const session = await backend.create({ owner: ANN })
  const { id } = session
  const regeneration = { ...asking(id, "q"), trigger: "regenerate-message", storedId: "q" }
  for (const body of [asking(id, "q"), regeneration]) await post(backend, { owner: ANN }, body)
  const answer = (await loadMessages(session)).messages[1]
  const [{ id: versionId }] = await listVersions(session, answer.id)
  const version = (await session.events({ last: 1, types: ["ai.message"] })).events[0].seq
  const messageId = answer.id
  const bodies = [
    { id, messages: [answer], version },
    { id, trigger: "switch-version", messageId, versionId, version, messages: [] },
    { id, trigger: "regenerate-message", messages: [] },
    regeneration,
    asking(id, "new"),
  ]
  const before = await session.get()
  for (const body of bodies) assert.equal(await post(backend, { owner: BOB }, body), "wrong_owner")
  assert.equal((await session.get()).last_seq, before.last_seq)

  for (const options of [{ owner: BOB, acceptedOwners: [ANN] }, { anyOwner: true }]) {
    assert.equal(await post(backend, options, asking(id, Object.keys(options)[0])), 202)
  }
})

for (const [name, exists] of [
  ["created", false],
  ["replaced", true],
]) {
  test(`a chat that another owner has just ${name} stays closed`, async () => {
    const id = `just-${name}`
    if (exists) await backend.create({ id, owner: BOB })
    let hasInterfered = false
    async function interfering(url, init) {
      const isDue = exists ? url.includes("/events") : init.method === "POST"
      if (isDue && !hasInterfered) {
        hasInterfered = true
        if (exists) await backend.session(id).delete()
        await post(backend, { owner: ANN }, asking(id, "Ann's"))
      }
      return fetch(url, init)
    }
    const client = new Starcite(server.url, { token: sign(3600), fetch: interfering })
    const error = await post(client, { owner: BOB }, asking(id, "Bob's"))
    assert.equal(error, exists ? "chat_changed" : "wrong_owner")
    assert.deepEqual(textsOf(await loadMessages(backend.session(id))), ["Ann's", "Fine"])
  })
}

test("in a team's chat, a backend takes outputs and cuts only from the user who asked", async () => {
  const { id } = await backend.create()
  const as = owner => ({ owner, anyOwner: true })
  const call = { type: "tool-input-available", toolCallId: "x", toolName: "locate", input: {} }
  await post(backend, as(ANN), asking(id, "q"), () => ReadableStream.from([call]))
  const session = backend.session(id)
  const { messages, askedBy } = await loadMessages(session)
  const version = (await session.events({ last: 1, types: ["ai.message"] })).events[0].seq
  Object.assign(messages[1].parts[0], { state: "output-available", output: "Oslo" })
  const output = { id, messages, version }
  const cut = { id, messages: [{ ...question("r"), id: "q" }], storedId: "q", isCut: true }

  assert.equal(askedBy, "user:ann")
  assert.equal(await post(backend, as(BOB), output), "forbidden_tool_output")
  assert.equal(await post(backend, as(BOB), cut), "forbidden_cut")
  for (const body of [output, cut]) assert.equal(await post(backend, as(ANN), body), 202)
})

test("a user's token needs no option, and accepts its own user as `owner`", async () => {
  const owner = { type: "user", id: "José" }
  const clients = [
    await user(backend, server.url, owner.id, ["create", "read", "append"]),
    new Starcite(server.url, { token: sign(3600, { sub: `user:${owner.id}` }) }),
  ]
  for (const client of clients) {
    for (const options of [{}, { owner }]) {
      const id = crypto.randomUUID()
      assert.equal(await post(client, options, asking(id, "q")), 202)
      assert.deepEqual(await creatorOf(backend.session(id)), owner)
    }
  }
})

for (const type of ["user", "service"]) {
  test(`an issuer's token that does not say it is a ${type}'s reaches no other chat`, async context => {
    const env = { STARCITE_AUTH_JWT_PRINCIPAL: type, STARCITE_AUTH_JWT_REACH: "tenant" }
    const issuer = await serveWithTokens(context, env)
    const as = sub => new Starcite(issuer.server.url, { token: issuer.sign(3600, { sub }) })
    const asked = post(as("auth0|ann"), {}, asking("chat", "q"))
    if (type === "user") assert.equal(await asked, 202)
    else await assert.rejects(asked, TypeError)
    assert.equal(await post(as("auth0|bob"), {}, asking("chat", "r")), "wrong_owner")
  })
}

for (const [name, env] of [
  ["names the type", {}],
  ["is the id", { STARCITE_AUTH_JWT_PRINCIPAL: "user" }],
]) {
  test(`an issuer's user whose \`sub\` ${name} reaches only accepted chats`, async context => {
    const issuer = await serveWithTokens(context, { ...env, STARCITE_AUTH_JWT_REACH: "tenant" })
    const as = claims => new Starcite(issuer.server.url, { token: issuer.sign(3600, claims) })
    const [ann, bob] = ["user:ann", "user:bob"].map(sub => as({ sub }))
    for (const text of ["a", "b"]) assert.equal(await post(ann, {}, asking("chat", text)), 202)
    assert.equal(await post(bob, {}, asking("chat", "c")), "wrong_owner")

    const acceptedOwners = [await creatorOf(ann.session("chat"))]
    assert.equal(await post(bob, { acceptedOwners }, asking("chat", "d")), 202)
    assert.equal(await post(bob, { anyOwner: true }, asking("chat", "e")), 202)
    const guest = as({ sub: "user:bob", session_id: "chat" })
    assert.equal(await post(guest, {}, asking("chat", "f")), 202)
  })
}

test("a `session_id` that names a sign-in, as Supabase's does, opens no other chat", async context => {
  const env = { STARCITE_AUTH_JWT_SESSION_CLAIM: "none", STARCITE_AUTH_JWT_REACH: "tenant" }
  const issuer = await serveWithTokens(context, env)
  const as = sub =>
    new Starcite(issuer.server.url, { token: issuer.sign(3600, { sub, session_id: "sign-in" }) })
  assert.equal(await post(as("user:ann"), {}, asking("chat", "q")), 202)
  assert.equal(await post(as("user:bob"), {}, asking("chat", "r")), "wrong_owner")
})
