// The cluster's problems, each with its remedy.

import { h, link, withCode } from "./dom.js"

const MORE_SESSION_MEMORY =
  "Raise `STARCITE_SESSION_STORE_MAX_SIZE`, delete sessions, or add nodes."
const ONE_CLUSTER = "Follow “Nodes that were started alone” in `docs/operating/cluster.md`."

/**
 * For each cause of `model::health`: a title, the remedy, and the page that shows more.
 * @type {Record<string, [title: string, remedy: string, page?: string] | undefined>}
 */
const CAUSES = {
  no_leader: [
    "Groups have no leader",
    "Start the missing nodes, or repair the network between the nodes.",
    "nodes",
  ],
  divided: ["The nodes form several clusters", ONE_CLUSTER],
  not_opened: [
    "The new cluster serves no clients yet",
    "Follow “A new cluster” in `docs/operating/troubleshooting.md`.",
  ],
  node_down: [
    "A node is unreachable",
    "Start it, or check its network. To replace it, follow `docs/operating/cluster.md`.",
    "nodes",
  ],
  node_elsewhere: ["A node belongs to another cluster", ONE_CLUSTER],
  node_not_ready: [
    "A node is not ready",
    "Start any missing nodes, and let this one catch up. Stop no other node meanwhile.",
    "nodes",
  ],
  started_on_copy: ["A node started on a copy of its data", "Start all other nodes."],
  other_auth_mode: ["Authentication modes differ", "Give all nodes the same `STARCITE_AUTH_MODE`."],
  signing_keys_differ: [
    "Nodes sign tokens with different keys",
    "Give all nodes the newest `STARCITE_AUTH_PRINCIPAL_TOKEN_SALT`.",
  ],
  backend_token_expires: [
    "A backend needs a new token",
    "Issue one with `starcite token`, and deploy it.",
  ],
  backend_token_future: [
    "A backend's token was issued in the future",
    "Correct the clock, and issue a new token. Revoke the old one after its issue time.",
  ],
  short_of_cpu: [
    "A node is short of CPU",
    "Raise its CPU limit, lower `STARCITE_CORES`, or move other programs away.",
    "nodes",
  ],
  node_slow: ["A node is unfit to lead", "Check its network, disk, archive and log.", "nodes"],
  clock_wrong: ["A node's clock is wrong", "Synchronize it with NTP.", "nodes"],
  disk_full: [
    "A disk is full",
    "Enlarge the disk, delete sessions, or move backups away. Remove no file of the node.",
  ],
  disk_low: ["A disk is almost full", "Free space or enlarge the disk."],
  disk_filling: ["A disk is filling up", "Free space, enlarge the disk, or add an archive."],
  disk_over_bound: [
    "A data directory exceeds its bound",
    "Let the archive catch up, delete sessions, or raise `STARCITE_DISK_MAX_SIZE`.",
  ],
  session_store_full: ["The memory for sessions is full", MORE_SESSION_MEMORY],
  session_store_filling: ["The memory for sessions is filling up", MORE_SESSION_MEMORY],
  erasure_blocked: [
    "Deleted sessions cannot be erased",
    "Follow “When erasure stops” in `docs/operating/troubleshooting.md`.",
  ],
  data_replaced: ["A node replaced its damaged data", "Check its disk, then restart the node."],
  damaged_table: [
    "Stored sessions are damaged",
    "Follow “Damaged or missing files” in `docs/operating/troubleshooting.md`.",
  ],
  archive_changed: [
    "A node has another archive than before",
    "Follow “A changed archive” in `docs/operating/troubleshooting.md`.",
  ],
  archive_down: [
    "The archive is unavailable",
    "Correct this error. New events wait on the nodes' disks meanwhile.",
  ],
  archive_stalled: [
    "Events wait too long for the archive",
    "Correct the last cause. Until then, only the nodes' disks have these events.",
  ],
  archive_unsuitable: [
    "The archive cannot store every event",
    "Take the step that the problem names. Until then, only the nodes' disks have some events.",
  ],
  archive_conflict: [
    "The archive holds different events",
    "Follow “Conflicts” in `docs/operating/troubleshooting.md`.",
  ],
  archive_not_owned: [
    "Another cluster owns the archive",
    "Check that the right volume is mounted. Give each cluster its own archive.",
  ],
  archive_not_restored: [
    "The archive has sessions that this cluster lacks",
    "Check that the right volume is mounted. Then restore or discard the sessions.",
  ],
  archive_incomplete: [
    "The archive is incomplete",
    "Keep the node running while it copies its events again.",
  ],
  archive_events_lost: [
    "The archive lacks evicted events",
    "Follow “Lost events” in `docs/operating/troubleshooting.md`.",
  ],
  behind_archive: [
    "A node is behind its archive",
    "Follow “A node behind its archive” in `docs/operating/troubleshooting.md`.",
  ],
  archives_differ: ["Nodes use different archives", "Give all nodes the same archive settings."],
  certificate_expires: [
    "A certificate needs renewal",
    "Repair or renew its files, as in `docs/operating/cluster.md`. The node needs no restart.",
  ],
  issuer_keys_missing: [
    "The token issuer's keys are unavailable",
    "Check the issuer and `STARCITE_AUTH_JWKS_URL`.",
  ],
  clients_refused: [
    "A node refuses clients",
    "Find the caller on that node. Suspend it, or raise the limit.",
    "callers",
  ],
  subscriptions_fail: [
    "A subscription fails or is stopped",
    "Take the step that its row names, or delete the subscription.",
    "feeds",
  ],
  feed_stuck: ["A feed is stuck", "Look for the error in its worker's log.", "feeds"],
  feed_lagging: [
    "A feed is behind",
    "Start its worker, make the worker faster, or delete the feed if it is unused.",
    "feeds",
  ],
}

/** @param {string} verdict @returns {Tone} */
export const verdictTone = verdict =>
  verdict === "healthy" ? "good" : verdict === "unavailable" ? "bad" : "warn"

/** One item for each cause, in the server's order: the worst first. @param {Overview} overview */
export function problemList({ problems, causes = [], verdict }) {
  const causeOf = (/** @type {string} */ text) => causes.find(it => it.problem === text)
  const groups = Map.groupBy(problems, text => causeOf(text)?.cause ?? text)
  const items = [...groups].map(([cause, texts]) => {
    const isAdvice = texts[0].startsWith("warning on ")
    const [title, remedy, page] = CAUSES[cause] ?? [isAdvice ? "Advice" : "Notice"]
    const tone = isAdvice ? "info" : verdictTone(causeOf(texts[0])?.verdict ?? "degraded")
    const lines = texts.map(text =>
      h("p", {}, text.replace(/^warning on (?:(\S+): it(?= ))?/, "$1")),
    )
    const steps = remedy && withCode(remedy)
    const more = page && link(`#/${page}`, `Show ${page}`)
    const advice = steps && h("p", "remedy", h("b", {}, "What to do: "), steps, " ", more)
    return h("li", `notice ${tone}`, h("h2", {}, title), lines, advice)
  })
  if (items.length || verdict !== "healthy") return items
  return [h("li", "notice good", h("h2", {}, "No problems"), "All sessions accept appends.")]
}
