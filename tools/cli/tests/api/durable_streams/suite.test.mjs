// The public tests for servers of the protocol, at the server that DS_URL names.
import { runConformanceTests } from "@durable-streams/server-conformance-tests"
import { configureGlobal } from "fast-check"

configureGlobal({ seed: Number(process.env.IT_SEED ?? 1) })
runConformanceTests({ baseUrl: process.env.DS_URL, longPollTimeoutMs: 4000, subscriptions: true })
