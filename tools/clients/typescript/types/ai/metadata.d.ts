// Do not edit: `npm run types` generates this file from src/ai/metadata.js.
import type { UIMessage } from "ai";
import type { ShowOptions } from "../../src/core/options.js";
import type { Event, Page, Session } from "../starcite.js";
/** @param {unknown} value @returns {value is object} */
export declare const isObject: (value: unknown) => value is object;
/** An update applies to every copy of its message, so it may overlap with the writing of one. */
export declare class MetadataUpdates {
    #private;
    /** @param {Event<any>} event */
    add({ seq, payload: { id, metadata } }: Event<any>): void;
    /** Takes the updates from the newest page of the chat. @param {Page} page */
    addNewest({ events, previous_cursor }: Page): void;
    /**
     * Reads the updates of these messages.
     * @param {Session} session @param {{ firstSeq: number }[]} entries @param {ShowOptions} options
     */
    load(session: Session, entries: {
        firstSeq: number;
    }[], options: ShowOptions): Promise<void>;
    /** @param {UIMessage} message @returns {UIMessage} */
    applyTo(message: UIMessage): UIMessage;
}
