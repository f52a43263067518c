// Understands the parts of an answer, which may be a provider's chunks.

/** The types of chunks whose `delta` is a piece of the answer. */
const ANSWER_DELTAS = [
  // OpenAI's Responses and Realtime
  "response.output_text.delta",
  "response.text.delta",
  "response.refusal.delta",
  "response.output_audio_transcript.delta",
  "response.audio_transcript.delta",
  "response.audio.transcript.delta",
  // AG-UI
  "TEXT_MESSAGE_CONTENT",
]
/** The types of chunks whose text is no answer. */
const NOT_ANSWER = new RegExp(
  [
    // Any provider's reasoning, and its calls of tools
    "reasoning|thinking|thought|(^|[._-])(tool|function)|^input_json$",
    // OpenAI's built-in tools, its sound, and its repetition of each whole text
    "^response\\.(\\w+_call|(output_)?audio\\.delta$|(.+\\.)?done$)",
  ].join("|"),
  "i",
)
/** The types of chunks that only frame an answer. An application's own parts may have them too. */
const STRUCTURAL = [
  // OpenAI
  "response.created response.queued response.in_progress response.completed response.incomplete",
  "response.failed response.output_item.added response.content_part.added",
  "response.output_text.annotation.added",
  // Anthropic
  "message_start message_delta message_stop content_block_start content_block_delta",
  "content_block_stop ping signature citation",
  // The AI SDK
  "start start-step finish finish-step abort error source source-url source-document file raw",
  "text-start text-end message-metadata",
  // AG-UI
  "RUN_STARTED RUN_FINISHED RUN_ERROR STEP_STARTED STEP_FINISHED TEXT_MESSAGE_START",
  "TEXT_MESSAGE_END STATE_SNAPSHOT STATE_DELTA MESSAGES_SNAPSHOT",
].flatMap(line => line.split(" "))
/** The members of Bedrock's events. */
const BEDROCK_EVENTS = ["messageStart", "contentBlockStart", "contentBlockStop", "messageStop"]

/**
 * The text that a part adds to its answer; nothing if the part has an unknown form.
 * @param {any} part @param {string[]} path of the text in a part of the application's own form
 * @returns {string | undefined}
 */
export function answerText(part, path) {
  const { delta } = part
  const type = asText(part.type) ?? ""
  const own = asText(path.reduce((value, name) => value?.[name], part))
  if (ANSWER_DELTAS.includes(type)) return asText(delta) ?? own
  if (type === "content_block_delta" && delta?.type === "text_delta") return asText(delta.text)
  if (type === "text-delta") return asText(part.text ?? delta ?? part.textDelta) ?? own
  // Anthropic's helper for Python repeats each delta with a snapshot.
  if (type === "text" && "snapshot" in part) return ""
  if (part.thought === true || NOT_ANSWER.test(type)) return ""
  if (Array.isArray(part.candidates)) return textOfBlocks(first(part.candidates)?.content?.parts)
  if (own !== undefined) return own
  // An application names the AI SDK's data parts itself.
  if (STRUCTURAL.includes(type) || (type.startsWith("data-") && "data" in part)) return ""

  // Mistral's SDK wraps each chunk.
  const choices = part.choices ?? part.data?.choices
  if (Array.isArray(choices)) return textOfChoice(first(choices))
  if (part.contentBlockDelta) return asText(part.contentBlockDelta.delta?.text) ?? ""
  const names = Object.keys(part)
  const isBlank = names.length === 0 || names.some(name => BEDROCK_EVENTS.includes(name))
  return isBlank || part.metadata?.usage ? "" : undefined
}

/** The cause, if this chunk reports a failure within its stream. @param {any} part @returns {string | undefined} */
export function failureOf(part) {
  if (part.type !== "error" && part.type !== "response.failed") return undefined
  const { error = part.response?.error } = part
  return asText(error?.message ?? error ?? part.message ?? part.errorText) ?? part.type
}

/** A chunk of Chat Completions. @param {any} choice */
function textOfChoice(choice) {
  if (!choice) return ""
  if (!choice.delta) return asText(choice.text)
  const { content, refusal } = choice.delta
  return Array.isArray(content) ? textOfBlocks(content) : asText(content || refusal || "")
}

/** The parts of Gemini, or the blocks of Mistral. @param {any} blocks */
function textOfBlocks(blocks) {
  if (!Array.isArray(blocks)) return ""
  return blocks.map(block => (block?.thought ? "" : (asText(block?.text) ?? ""))).join("")
}

/** A model can write several alternatives at once. @param {any[]} alternatives */
const first = alternatives => alternatives.find(one => !one?.index)

/** @param {unknown} value */
const asText = value => (typeof value === "string" ? value : undefined)
