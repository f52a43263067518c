import type { UIMessage, UIMessageChunk } from "ai";
/** A value as its readers get it. @template T @param {T} value @returns {T} */
export declare const asJson: <T>(value: T) => T;
/** @param {UIMessage} one @param {UIMessage} other */
export declare const hasSameParts: (one: UIMessage, other: UIMessage) => boolean;
/** Why the values are not UI messages, if so. @param {unknown[]} messages */
export declare function findDefect(messages: unknown[]): Promise<string | undefined>;
/**
 * The message that `useChat` shows after it has received the chunks.
 * @param {UIMessage} message @param {UIMessageChunk[]} chunks @returns {Promise<UIMessage>}
 */
export declare function withChunks(message: UIMessage, chunks: UIMessageChunk[]): Promise<UIMessage>;
/** Whether a tool call needs a page's output. @param {UIMessage} message */
export declare function awaitsOutput({ parts }: UIMessage): boolean;
/**
 * The stored message with the approvals and tool outputs that a page has added to its copy. Nothing
 * else is taken from the copy, so a page cannot change the input of a call that it approves.
 * @param {UIMessage} stored @param {UIMessage | undefined} copy
 * @returns {UIMessage} `stored` itself if the copy adds nothing
 */
export declare function withToolResponses(stored: UIMessage, copy: UIMessage | undefined): UIMessage;
/**
 * Like `withToolResponses`, but without the outputs.
 * @param {UIMessage} stored @param {UIMessage | undefined} copy
 */
export declare function withDecisions(stored: UIMessage, copy: UIMessage | undefined): UIMessage<any, import("ai").UIDataTypes, import("ai").UITools>;
/**
 * Whether a stored message has decisions that wait only for the outputs in a page's copy.
 * @param {UIMessage} stored @param {UIMessage} copy the result of `withToolResponses`
 */
export declare function completesDecisions(stored: UIMessage, copy: UIMessage): boolean;
/**
 * Ends the open parts of an answer that will not continue. The AI SDK rejects a history with a tool
 * call that has no result, so one such call would make every later request fail.
 * @param {UIMessage} message @returns {UIMessage} `message` itself if no part is open
 */
export declare function settled(message: UIMessage): UIMessage;
