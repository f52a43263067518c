// Do not edit: `npm run types` generates this file from src/stores/langgraph.js.
import type { RunnableConfig } from "@langchain/core/runnables";
import type * as langgraph from "@langchain/langgraph-checkpoint";
import type { OwnerOptions } from "./owner.js";
import type { Starcite } from "../starcite.js";
/**
 * A checkpointer for LangGraph.
 *
 * @import { RunnableConfig } from "@langchain/core/runnables"
 * @import * as langgraph from "@langchain/langgraph-checkpoint"
 * @import { Dumped, Serialized } from "./checkpoint-values.js"
 * @import { Event, Write } from "./checkpoints.js"
 * @import { OwnerOptions } from "./owner.js"
 * @import { Starcite } from "../starcite.js"
 */
import { BaseCheckpointSaver } from "@langchain/langgraph-checkpoint";
export type Namespace = {
    thread_id: string;
    checkpoint_ns: string;
};
/**
 * Keeps each namespace of a thread in a session whose id begins with `prefix`.
 *
 * LangGraph looks for a checkpoint whenever it enters a subgraph. In a shared session, each such
 * search would read the whole thread. The server deletes a session `ttlSeconds` after its last event.
 *
 * With `compress`, values take less space.
 */
export declare class StarciteSaver extends BaseCheckpointSaver {
    #private;
    /**
     * @param {Starcite} starcite
     * @param {{ prefix?: string | undefined, ttlSeconds?: number | undefined, serde?: langgraph.SerializerProtocol | undefined, compress?: boolean | undefined }
     *   & OwnerOptions<string>} [options] an `owner` function gets the `thread_id`
     */
    constructor(starcite: Starcite, { prefix, ttlSeconds, serde, compress, ...owners }?: {
        prefix?: string | undefined;
        ttlSeconds?: number | undefined;
        serde?: langgraph.SerializerProtocol | undefined;
        compress?: boolean | undefined;
    } & OwnerOptions<string>);
    /** @param {RunnableConfig} config @returns {Promise<langgraph.CheckpointTuple | undefined>} */
    getTuple(config: RunnableConfig): Promise<langgraph.CheckpointTuple | undefined>;
    /**
     * @param {RunnableConfig} config @param {langgraph.CheckpointListOptions} [options]
     * @returns {AsyncGenerator<langgraph.CheckpointTuple>}
     */
    list(config: RunnableConfig, { limit, ...options }?: langgraph.CheckpointListOptions): AsyncGenerator<langgraph.CheckpointTuple>;
    /**
     * @param {RunnableConfig} config @param {langgraph.Checkpoint} checkpoint
     * @param {langgraph.CheckpointMetadata} metadata @param {langgraph.ChannelVersions} newVersions
     * @returns {Promise<RunnableConfig>}
     */
    put(config: RunnableConfig, checkpoint: langgraph.Checkpoint, metadata: langgraph.CheckpointMetadata, newVersions: langgraph.ChannelVersions): Promise<RunnableConfig>;
    /**
     * @param {RunnableConfig} config @param {langgraph.PendingWrite[]} writes @param {string} taskId
     * @param {string} [taskPath] @returns {Promise<void>}
     */
    putWrites(config: RunnableConfig, writes: langgraph.PendingWrite[], taskId: string, taskPath?: string): Promise<void>;
    /**
     * Versions are numbers, but a thread that was copied from another saver can have strings.
     * @param {any} current @returns {any}
     */
    getNextVersion(current: any): any;
    /** @param {string} threadId @returns {Promise<void>} */
    deleteThread(threadId: string): Promise<void>;
    /**
     * The inherited method would search the session again for each ancestor.
     * @param {{ config: RunnableConfig, channels: string[] }} options
     * @returns {Promise<Record<string, langgraph.DeltaChannelHistory>>}
     */
    getDeltaChannelHistory({ config, channels }: {
        config: RunnableConfig;
        channels: string[];
    }): Promise<Record<string, langgraph.DeltaChannelHistory>>;
}
