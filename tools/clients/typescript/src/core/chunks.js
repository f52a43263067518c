// Understands the parts of an answer, which may be a provider's chunks.

/** The types of chunks that carry no answer, although some have a text. */
const NOT_ANSWER = new RegExp(
  [
    // Any provider's reasoning, and its calls of tools
    "reasoning|thinking|thought|(^|[._-])(tool|function)",
    // OpenAI's Responses, which repeat the whole text at their end
    "^response\\.",
    // Anthropic
    "^(message_|content_block_)|^(ping|signature|citation|input_json)$",
    // The AI SDK
    "^(start|finish|abort|error|source|file|raw|data|text-start|text-end|message-metadata)(-|$)",
  ].join("|"),
)
/** The members of Bedrock's events. */
const BEDROCK_EVENTS = ["messageStart", "contentBlockStart", "contentBlockStop", "messageStop"]

/**
 * The text that a part adds to its answer; nothing if the part has an unknown form.
 * @param {any} part @param {string[]} path of the text in a part of the application's own form
 * @returns {string | undefined}
 */
export function answerText(part, path) {
  const { type, delta } = part
  const own = asText(path.reduce((value, name) => value?.[name], part))
  if (type === "response.output_text.delta" || type === "response.refusal.delta") {
    return asText(delta)
  }
  if (type === "content_block_delta" && delta?.type === "text_delta") return asText(delta.text)
  if (type === "text-delta") return asText(part.text ?? delta ?? part.textDelta) ?? own
  // Anthropic's helper for Python repeats each delta with a snapshot.
  if (type === "text" && "snapshot" in part) return ""
  if (part.thought === true || (typeof type === "string" && NOT_ANSWER.test(type))) return ""
  if (Array.isArray(part.candidates)) return textOfBlocks(first(part.candidates)?.content?.parts)
  if (own !== undefined) return own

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
