// Reads the chunks in which providers and frameworks stream an answer.

/** @import { Part } from "./parts.js" */
import { readBlock, readContent } from "./messages.js"
import { call, failure, list, reasoning, result, string, text } from "./parts.js"

/**
 * @typedef {object} Chunk
 * @property {Part[]} parts none if the chunk only frames or repeats the content
 * @property {string} [join] the path by which the server can join such chunks
 * @property {boolean} [isBoundary] whether later text begins a new part
 */

/** The types of Anthropic, OpenAI's Responses, the AI SDK and AG-UI that add no content. */
const FRAMES = [
  /^(ping|message_(start|stop)|content_block_stop)$/,
  /^response\./,
  /^((start|finish)(-step)?|(text|reasoning)-(start|end)|tool-input-(start|delta))$/,
  /^((RUN|STEP)_(STARTED|FINISHED)|(TEXT_MESSAGE|REASONING(_MESSAGE)?)_(START|END)|TOOL_CALL_END)$/,
]
const BOUNDARIES = /^(message_start|text-start|TEXT_MESSAGE_START|response\.\w+_part\.added)$/

/** @param {any} payload @returns {Chunk | undefined} */
export function readChunk(payload) {
  // OpenAI's Chat Completions. An app's own event may have `choices` too.
  const choice = payload.choices?.[0]
  const isCompletion = choice?.delta || choice?.message || choice?.finish_reason !== undefined
  if (isCompletion || payload.choices?.length === 0) {
    const parts = readContent(choice?.delta ?? choice?.message ?? choice ?? {})
    return { parts: [...parts, failure(payload.error)], join: "choices.0.delta.content" }
  }
  // Gemini.
  const candidate = payload.candidates?.[0]
  if (candidate?.content || candidate?.finishReason) {
    return {
      parts: list(candidate.content?.parts).flatMap(readBlock),
      join: "candidates.0.content.parts.0.text",
    }
  }
  // Ollama.
  if (payload.model && typeof payload.done === "boolean") {
    if (payload.message) return { parts: readContent(payload.message), join: "message.content" }
    return { parts: [reasoning(payload.thinking), text(payload.response)], join: "response" }
  }
  return readTyped(string(payload.type), payload)
}

/** @param {string} type @param {any} payload @returns {Chunk | undefined} */
function readTyped(type, payload) {
  const { delta, index, item } = payload
  switch (type) {
    case "content_block_start": {
      const block = payload.content_block ?? {}
      // An empty input stands for arguments that follow.
      return {
        parts: string(block.input) === "{}" ? [call(block.name, "", index)] : readBlock(block),
      }
    }
    case "content_block_delta": {
      const parts = [
        reasoning(delta?.thinking),
        text(delta?.text),
        call("", delta?.partial_json, index),
      ]
      return { parts, join: "delta.text" }
    }
    case "message_delta":
      return { parts: delta?.stop_reason === "refusal" ? [failure("The model refused.")] : [] }
    case "response.output_text.delta":
    case "response.refusal.delta":
    case "text-delta":
    case "TEXT_MESSAGE_CONTENT":
    case "TEXT_MESSAGE_CHUNK":
      return { parts: [text(delta ?? payload.text ?? payload.textDelta)], join: "delta" }
    case "response.reasoning_summary_text.delta":
    case "response.reasoning_text.delta":
    case "reasoning-delta":
    case "REASONING_MESSAGE_CONTENT":
      return { parts: [reasoning(delta ?? payload.text)], join: "delta" }
    case "response.output_item.done":
      return { parts: !item || ["message", "reasoning"].includes(item.type) ? [] : readBlock(item) }
    case "tool-input-available":
      return { parts: [call(payload.toolName, payload.input)] }
    case "TOOL_CALL_START":
    case "TOOL_CALL_ARGS":
      return { parts: [call(payload.toolCallName, delta, payload.toolCallId)] }
    case "tool-output-available":
    case "TOOL_CALL_RESULT":
      return { parts: [result(payload.output ?? payload.content)] }
    case "error":
    case "response.failed":
    case "tool-output-error":
    case "RUN_ERROR":
      return {
        parts: [failure(payload.errorText ?? payload.error ?? payload.response?.error ?? payload)],
      }
    default:
      if (!FRAMES.some(frame => frame.test(type))) return undefined
      return { parts: [], isBoundary: BOUNDARIES.test(type) }
  }
}
