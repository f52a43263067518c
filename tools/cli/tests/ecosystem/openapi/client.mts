// Uses a server through the types that openapi-typescript makes, and openapi-fetch.
import { deepStrictEqual as equal } from "node:assert";
import createClient from "openapi-fetch";
import type { paths as contextPaths } from "./contexts.js";
import type { paths } from "./starcite.js";

const client = createClient<paths>({ baseUrl: process.argv[2] });
const id = "typescript";
const params = { path: { id } };
const free = { text: "a", deep: { list: [1, null] }, none: null };

/** The answer of a request that is not refused. */
async function answer<T>(request: Promise<{ data?: T; error?: unknown }>): Promise<T> {
  const { data, error } = await request;
  if (!data) throw new Error(JSON.stringify(error));
  return data;
}

const made = await answer(client.POST("/v1/sessions", { body: { id, metadata: { user: id } } }));
equal(await answer(client.GET("/v1/sessions/{id}", { params })), made);
const change = { title: "Draft", expected_version: made.version };
equal((await answer(client.PATCH("/v1/sessions/{id}", { params, body: change }))).title, "Draft");

const { run } = await answer(client.POST("/v1/sessions/{id}/runs", { params, body: { worker: "a" } }));
equal((await answer(client.GET("/v1/sessions/{id}/runs/current", { params }))).run, run);
const event = { type: "content", payload: free };
const origin = { metadata: free, refs: free, actor: null, producer_id: "writer", producer_seq: 1, run };
const one = await answer(client.POST("/v1/sessions/{id}/append", { params, body: { ...event, ...origin } }));
const batch = await answer(client.POST("/v1/sessions/{id}/append", { params, body: { events: [event, event] } }));
equal(batch.events!.map(({ seq }) => seq), [one.seq! + 1, one.seq! + 2]);
const ofRun = { path: { id, run } };
await answer(client.POST("/v1/sessions/{id}/runs/{run}/renew", { params: ofRun }));
await answer(client.POST("/v1/sessions/{id}/runs/{run}/end", { params: ofRun, body: { status: "done" } }));

const query = { cursor: one.seq! - 1, limit: 1 };
const page = await answer(client.GET("/v1/sessions/{id}/events", { params: { ...params, query } }));
const [read] = page.events;
equal([read.payload, read.refs, read.metadata?.deep, read.producer_id], [free, free, free.deep, "writer"]);

await answer(client.POST("/v1/sessions", { body: { id: "typescript2", metadata: { user: id } } }));
const mine = { "metadata.user": id, limit: 1 };
const first = await answer(client.GET("/v1/sessions", { params: { query: mine } }));
const next = { ...mine, cursor: first.next_cursor! };
equal((await answer(client.GET("/v1/sessions", { params: { query: next } }))).sessions[0].id, "typescript2");

const contexts = createClient<contextPaths>({ baseUrl: process.argv[2] });
const context = { params: { path: { id: "typescript-context" } } };
const message = { role: "user", parts: [{ type: "text", text: "Hi" }] };
await answer(contexts.PUT("/v1/contexts/{id}", { ...context, body: { token_budget: 1000 } }));
await answer(contexts.POST("/v1/contexts/{id}/messages", { ...context, body: { message } }));
equal((await answer(contexts.GET("/v1/contexts/{id}/context", context))).messages[0].parts, message.parts);
const conversation = { params: { path: { id: "typescript-talk" } } };
await answer(contexts.PUT("/v1/conversations/{id}", { ...conversation, body: {} }));
await answer(contexts.POST("/v1/conversations/{id}/messages", { ...conversation, body: { message } }));

await answer(client.DELETE("/v1/sessions/{id}", { params: { ...params, query: { created_at: made.created_at } } }));
equal((await client.GET("/v1/sessions/{id}", { params })).error?.error, "session_not_found");
