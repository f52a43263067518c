import type { UIMessage, UIMessageChunk } from "ai";
/**
 * The message that `useChat` shows after it has received the chunks.
 * @param {UIMessage} message @param {UIMessageChunk[]} chunks @returns {Promise<UIMessage>}
 */
export declare function withChunks(message: UIMessage, chunks: UIMessageChunk[]): Promise<UIMessage>;
/**
 * The stored message with the approvals and tool outputs that a page has added to its copy. Nothing
 * else is taken from the copy, so a page cannot change the input of a call that it approves.
 * @param {UIMessage} stored @param {UIMessage | undefined} copy
 * @returns {UIMessage} `stored` itself if the copy adds nothing
 */
export declare function withToolResponses(stored: UIMessage, copy: UIMessage | undefined): UIMessage;
/**
 * Ends the open parts of an answer that will not continue. The AI SDK rejects a history with a tool
 * call that has no result, so one such call would make every later request fail.
 * @param {UIMessage} message @returns {UIMessage} `message` itself if no part is open
 */
export declare function settled(message: UIMessage): UIMessage;
