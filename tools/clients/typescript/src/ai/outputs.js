/**
 * Keeps a page's approvals and tool outputs while a queued message waits. The AI SDK adds one only
 * to its newest call, so the next chunk of the earlier call would remove it from the answer.
 *
 * @import { UIMessage, UIMessageChunk } from "ai"
 */
import { isToolUIPart } from "ai"

/** The tool calls for which a stream has had no output. */
export class OpenCalls {
  /** @type {Set<string>} */ #ids = new Set()

  get isEmpty() {
    return this.#ids.size === 0
  }

  /** @param {string} toolCallId */
  has(toolCallId) {
    return this.#ids.has(toolCallId)
  }

  /** @param {any} chunk */
  note({ type, toolCallId }) {
    if (type === "tool-input-available") this.#ids.add(toolCallId)
    else if (type.startsWith("tool-output-")) this.#ids.delete(toolCallId)
  }

  /**
   * The chunks that give the stream the responses in the page's copy of the answer.
   * @param {UIMessage | undefined} shown @returns {UIMessageChunk[]}
   */
  takeResponses(shown) {
    // Some providers reuse their ids in each step, and the last part is the open call.
    const parts = new Map(shown?.parts.filter(isToolUIPart).map(part => [part.toolCallId, part]))
    /** @type {UIMessageChunk[]} */ const chunks = []
    for (const toolCallId of this.#ids) {
      const part = parts.get(toolCallId)
      if (part?.state === "approval-responded") {
        const { id: approvalId, approved, reason } = part.approval
        chunks.push({ type: "tool-approval-response", approvalId, approved, reason })
      } else if (part?.state === "output-available") {
        chunks.push({ type: "tool-output-available", toolCallId, output: part.output })
      } else if (part?.state === "output-error") {
        chunks.push({ type: "tool-output-error", toolCallId, errorText: part.errorText })
      }
    }
    for (const chunk of chunks) this.note(chunk)
    return chunks
  }
}
