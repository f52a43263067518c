// Two turns of an agent whose session is a conversation of the server: `agents.mjs BASE_URL`.
import assert from "node:assert/strict";
import { Agent, run, setTracingDisabled, tool, Usage } from "@openai/agents";
import { OpenAIConversationsSession } from "@openai/agents";
import OpenAI from "openai";
import { z } from "zod";

setTracingDisabled(true);
const client = new OpenAI({ baseURL: process.argv[2], apiKey: "any" });
const session = new OpenAIConversationsSession({ client });
const inputs = [];
// Calls the tool first, then answers.
const model = {
  async getResponse({ input }) {
    inputs.push(input);
    const output = inputs.length === 1
      ? [{ type: "function_call", callId: "call_1", name: "weather", status: "completed", arguments: '{"city":"Oslo"}' }]
      : [{ type: "message", role: "assistant", status: "completed", content: [{ type: "output_text", text: `Answer ${inputs.length}` }] }];
    return { usage: new Usage(), output };
  },
};
const weather = tool({
  name: "weather",
  description: "Tells the weather",
  parameters: z.object({ city: z.string() }),
  execute: async ({ city }) => `Snow in ${city}`,
});
const agent = new Agent({ name: "Guide", model, tools: [weather] });
assert.equal((await run(agent, "How is the weather?", { session })).finalOutput, "Answer 2");
assert.equal((await run(agent, "And tomorrow?", { session })).finalOutput, "Answer 3");
assert.deepEqual(inputs[2].map(item => item.type ?? "message"), ["message", "function_call", "function_call_result", "message", "message"]);

const items = await session.getItems();
assert.equal(items.length, 6);
assert.equal((await session.popItem()).content[0].text, "Answer 3");
assert.deepEqual(await session.getItems(), items.slice(0, 5));
await session.addItems(Array.from({ length: 45 }, (_, line) => ({ role: "user", content: `Line ${line}` })));
assert.equal((await session.getItems()).length, 50);
assert.equal((await session.getItems(30)).length, 30);
const conversation = await session.getSessionId();
await session.clearSession();
await assert.rejects(client.conversations.retrieve(conversation), { status: 404, code: "session_not_found" });
console.log("done");
