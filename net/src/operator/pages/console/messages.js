// Reads whole messages: those of OpenAI, Anthropic, Gemini, the AI SDK and Pydantic AI.

/** @import { Part } from "./parts.js" */
import { call, data, list, reasoning, result, string, text } from "./parts.js"

const ROLES = new Map([
  ["human", "user"],
  ["request", "user"],
  ["ai", "assistant"],
  ["model", "assistant"],
  ["response", "assistant"],
])

/** @param {SessionEvent} event @returns {{ role: string, parts: Part[] } | undefined} */
export function readMessage({ type, payload }) {
  const message = payload.message ?? payload
  const role = message.role ?? (type === "pydantic_ai.entry" && message.kind)
  if (typeof role !== "string") {
    return type === "item" ? { role: "assistant", parts: readBlock(payload) } : undefined
  }
  const parts = role === "tool" ? [result(message.content ?? message.parts)] : readContent(message)
  if (type !== "ai.message" && !parts.some(part => part.text || part.name)) return undefined
  // Anthropic and Pydantic AI send the results of tools in the user's name.
  const isResult = parts.length > 0 && parts.every(part => part.kind === "result")
  return { role: isResult ? "tool" : (ROLES.get(role) ?? role), parts }
}

/** The parts of a message, or of a chunk that has the same form. @param {any} message */
export function readContent(message) {
  const content = message.parts ?? message.content ?? message.text ?? message.refusal
  const thought = message.reasoning_content ?? message.reasoning ?? message.thinking
  return [
    ...(thought ? [reasoning(thought)] : []),
    ...(Array.isArray(content) ? list(content).flatMap(readBlock) : [text(content)]),
    ...list(message.tool_calls).map(it =>
      call(it.function?.name, it.function?.arguments, it.index),
    ),
  ]
}

/** @param {any} block @returns {Part[]} */
export function readBlock(block) {
  if (typeof block === "string") return [text(block)]
  const type = string(block.type ?? block.part_kind)
  if (type === "step-start") return []
  if (type === "reasoning" || type === "thinking" || block.thought) {
    const thought = block.text ?? block.thinking ?? block.summary ?? block.content
    return Array.isArray(thought)
      ? list(thought).map(it => reasoning(it.text))
      : [reasoning(thought)]
  }
  if (typeof block.text === "string") return [text(block.text)]
  if (type === "text" || type === "user-prompt") return [text(block.content)]
  if (block.functionCall)
    return [
      call(block.functionCall.name, block.functionCall.args ?? block.functionCall.partialArgs),
    ]
  if (/(tool[-_](result|return)|_call_output)$/.test(type))
    return [result(block.content ?? block.output ?? block)]
  if (/^tool-|(tool_use|tool_call|function_call|dynamic-tool)$/.test(type)) {
    const name = block.name ?? block.toolName ?? block.tool_name ?? type.replace("tool-", "")
    return [
      call(name, block.input ?? block.arguments ?? block.args),
      result(block.output ?? block.errorText),
    ]
  }
  return [data(type, block)]
}
