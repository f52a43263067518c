// The server's responses, as far as the console reads them. Nodes that are starting, or run an
// older version, omit the optional fields.

/** A page of the console. */
interface View {
  title: string
  content: Node[]
  /** Shows each new overview of the cluster. */
  show?(overview: Overview): void
  /** Requests and shows the page's own data. */
  load?(): Promise<void>
  /** The pause between two loads. Without it, the page loads once. */
  intervalMs?: number
}

type Tone = "good" | "warn" | "bad" | "info" | "plain"

interface Overview {
  node: string
  verdict: string
  problems: string[]
  causes?: { problem: string; cause: string; verdict: string }[]
  nodes: ClusterNode[]
  archives: { place: string; advice: string | null; pending_events: number | null }[]
  leaders: (string | null)[]
  deletions_pending?: number
  groups_moving: number
  groups_without_leader: number
  groups_doubling?: boolean
  groups_lost_with_a_zone?: number
}

interface ClusterNode {
  node: string
  address?: string | null
  zone?: string | null
  state: string
  data: boolean
  groups: number
  leads: number
  lag_entries: number
  report: Partial<NodeReport> | null
}

interface NodeReport {
  version: string
  reason: string | null
  uptime_seconds: number
  uptime_ms: number
  tails: number
  disk_bytes: number
  disk_free_bytes: number
  memory_bytes: number
  session_store_percent: number
  chunks_to_repack: number
  io: string
  cores: string
  core_loads: CoreLoad[]
  minutes: Interval[]
  ten_seconds: Interval[]
}

interface CoreLoad {
  cpu_ms: number | null
  leads: number
  sessions: number
  tails: number
  slow: boolean
}

type Interval = [events: number, p50: number | null, p99: number | null, slowTails: number]

interface Callers {
  node: string
  tenants: Caller[]
  principals: Caller[]
  suspended: CallerName[]
}

interface CallerName {
  tenant_id: string
  principal: string | null
}

interface Caller extends CallerName {
  requests: number
  requests_per_second: number
  bytes: number
  connections: number
  tails: number
  lists: number
  refusals: Record<string, number>
  suspended: boolean
}

interface Feed {
  id: string
  tenant_id: string
  creator: string
  type: string
  pattern: string | null
  webhook_origin: string | null
  stop_reason: "revoked" | "suspended" | "not_a_service" | null
  failure: string | null
  lag_seconds: number | null
  has_pending: boolean | null
  deliveries: number | null
  stuck: boolean | null
}

interface Session {
  id: string
  title: string | null
  tenant_id: string
  creator_principal: { type: string; id: string }
  metadata: object
  last_seq: number
  created_at: string
  archived: boolean
  last_event_at?: string
  expires_at?: string
  closed?: boolean
  forked_from?: { session: string; seq: number }
  run?: { run: number }
}

interface SessionPage {
  sessions: Session[]
  next_cursor: string | null
}

interface SessionEvent {
  seq: number
  first_seq?: number
  type: string
  /** Any JSON object: clients choose it. */
  payload: any
  actor?: string
  inserted_at: string
  metadata?: { starcite_run?: number; starcite_client?: boolean }
}

interface EventPage {
  events: SessionEvent[]
  next_cursor: number | null
  previous_cursor: number | null
  last_seq: number
}
