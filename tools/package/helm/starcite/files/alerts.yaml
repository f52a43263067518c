# Written by `cargo xtask docs`. docs/operating/troubleshooting.md has the remedies.
groups:
  - name: starcite
    rules:
      - alert: StarciteNoLeader
        expr: "starcite_problem{cause='no_leader'} > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Groups have no leader, so their sessions take no appends; start the missing nodes."
      - alert: StarciteClusterDivided
        expr: "starcite_problem{cause='divided'} > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The node takes no writes: most of its configured nodes belong to other clusters."
      - alert: StarciteClusterNotOpen
        expr: "starcite_problem{cause='not_opened'} > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The cluster is new and refuses clients; check its volumes and its archive's prefix."
      - alert: StarciteNodeDown
        expr: "starcite_problem{cause='node_down'} > 0"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "This node cannot reach another node; `starcite status` names it."
      - alert: StarciteNodeElsewhere
        expr: "starcite_problem{cause='node_elsewhere'} > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A configured node belongs to another cluster; `starcite status` names it."
      - alert: StarciteNotReady
        expr: "starcite_problem{cause='node_not_ready'} > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The node is not ready; `starcite status` shows why, and which nodes are down."
      - alert: StarciteStartedOnCopy
        expr: "starcite_problem{cause='started_on_copy'} > 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The node started on a copy of its data and does not vote yet; start all other nodes."
      - alert: StarciteAuthModesDiffer
        expr: "starcite_problem{cause='other_auth_mode'} > 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Another node has another authentication mode; give all nodes the same."
      - alert: StarciteShortOfCpu
        expr: "starcite_problem{cause='short_of_cpu'} > 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A core gets too little CPU time, so the node transfers leaderships to other nodes."
      - alert: StarciteNodeSlow
        expr: "starcite_problem{cause='node_slow'} > 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A slow or unfit node gets no leaderships; `starcite status` names it and the cause."
      - alert: StarciteClockWrong
        expr: "starcite_problem{cause='clock_wrong'} > 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The node's clock differs from those of most nodes, so it is not ready; correct it."
      - alert: StarciteDiskFull
        expr: "starcite_problem{cause='disk_full'} > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk lacks space for appends or for a copy of a group; free some space."
      - alert: StarciteDiskLow
        expr: "starcite_problem{cause='disk_low'} > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Less than 10 % of the disk is free; free space or enlarge the disk."
      - alert: StarciteDiskFilling
        expr: "starcite_problem{cause='disk_filling'} > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk is 80 % full, or backups can fill it; free space or enlarge the disk."
      - alert: StarciteDiskOverBound
        expr: "starcite_problem{cause='disk_over_bound'} > 0"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The data directory stays above its bound; `starcite status` shows what fills it."
      - alert: StarciteSessionStoreFull
        expr: "starcite_problem{cause='session_store_full'} > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "New sessions are refused; delete sessions, give them more memory or add nodes."
      - alert: StarciteSessionStoreFilling
        expr: "starcite_problem{cause='session_store_filling'} > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Sessions use 80 % of their memory; delete some, give them more or add nodes."
      - alert: StarciteErasureBlocked
        expr: "starcite_problem{cause='erasure_blocked'} > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Deleted sessions cannot be erased; `starcite status` names the obstacle."
      - alert: StarciteDamagedTable
        expr: "starcite_problem{cause='damaged_table'} > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Sessions on disk are damaged or can't be read; `starcite status` names the remedy."
      - alert: StarciteDataReplaced
        expr: "starcite_problem{cause='data_replaced'} > 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The node found damaged files at its start and replaced its data; check its disk."
      - alert: StarciteArchiveDown
        expr: "starcite_problem{cause='archive_down'} > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The node cannot use its archive; `starcite status` shows the store's error."
      - alert: StarciteArchiveStalled
        expr: "starcite_problem{cause='archive_stalled'} > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Events wait far too long for the archive; `starcite status` shows the last cause."
      - alert: StarciteArchiveUnsuitable
        expr: "starcite_problem{cause='archive_unsuitable'} > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The archive cannot store every event; `starcite status` names the remedy."
      - alert: StarciteArchiveConflict
        expr: "starcite_problem{cause='archive_conflict'} > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The archive holds other events of some sessions; `starcite status` names them."
      - alert: StarciteArchiveNotOwned
        expr: "starcite_problem{cause='archive_not_owned'} > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Another server owns the archive, so this node archives nothing; see `starcite status`."
      - alert: StarciteArchiveNotRestored
        expr: "starcite_problem{cause='archive_not_restored'} > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The archive holds sessions that this cluster lacks; restore or discard them."
      - alert: StarciteArchivesDiffer
        expr: "starcite_problem{cause='archives_differ'} > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Nodes use different archives; give all nodes the same archive settings."
      - alert: StarciteArchiveChanged
        expr: "starcite_problem{cause='archive_changed'} > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The node evicts nothing to a changed archive; correct or confirm the change."
      - alert: StarciteArchiveIncomplete
        expr: "starcite_problem{cause='archive_incomplete'} > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The archive went back in time; keep the node running while it copies again."
      - alert: StarciteArchiveEventsLost
        expr: "starcite_problem{cause='archive_events_lost'} > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The archive lacks evicted events; put them back, or accept the loss."
      - alert: StarciteBehindArchive
        expr: "starcite_problem{cause='behind_archive'} > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The archive is newer than the node; `starcite status` names the remedy."
      - alert: StarciteCertificateExpires
        expr: "starcite_problem{cause='certificate_expires'} > 0"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A certificate expires within two weeks; check its renewal."
      - alert: StarciteBackendTokenExpires
        expr: "starcite_problem{cause='backend_token_expires'} > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A backend's token expires soon or has expired; `starcite status` names the backend."
      - alert: StarciteBackendTokenFromFuture
        expr: "starcite_problem{cause='backend_token_future'} > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A backend's token was issued in the future; `starcite status` names the backend."
      - alert: StarciteSigningKeysDiffer
        expr: "starcite_problem{cause='signing_keys_differ'} > 0"
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Nodes reject each other's tokens; give all nodes the same token salt."
      - alert: StarciteIssuerKeysMissing
        expr: "starcite_problem{cause='issuer_keys_missing'} > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The node cannot fetch the token issuer's keys; `starcite status` shows the error."
      - alert: StarciteSubscriptionsFail
        expr: "starcite_problem{cause='subscriptions_fail'} > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A subscription's worker cannot be notified; `starcite status` names it."
      - alert: StarciteFeedStuck
        expr: "starcite_problem{cause='feed_stuck'} > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A feed's worker keeps failing at one change; `starcite status` names the session."
      - alert: StarciteFeedLagging
        expr: "starcite_problem{cause='feed_lagging'} > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A feed is five minutes behind; `starcite status` names it. Check its worker."
      - alert: StarciteClientsRefused
        expr: "starcite_problem{cause='clients_refused'} > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A caller is at a limit; `starcite ops callers` names it."
      - alert: StarciteUnreachable
        expr: "up == 0 and on (job, instance) max_over_time(starcite_build_info[7d])"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape the node; check whether its process runs."
      - alert: StarciteClusterDown
        expr: "max without (version) (max_over_time(starcite_build_info[1d])) unless on (job, namespace) starcite_build_info"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No node of the cluster responds to Prometheus; check its pods or processes."
      - alert: StarciteNodeRestarting
        expr: "changes(process_start_time_seconds[30m]) > 3 and on (job, instance) max_over_time(starcite_build_info[30m])"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The node has restarted four times in half an hour; check its exit status and memory."
      - alert: StarciteRequestsFail
        expr: "sum without (method, status_class) (rate(starcite_edge_http_total{method!~'GET|HEAD|OPTIONS',status_class='5xx'}[5m])) / sum without (method, status_class) (rate(starcite_edge_http_total{method!~'GET|HEAD|OPTIONS'}[5m])) > 0.05 or (sum without (method, status_class) (rate(starcite_edge_http_total{method=~'GET|HEAD',status_class='5xx'}[5m])) / sum without (method, status_class) (rate(starcite_edge_http_total{method=~'GET|HEAD'}[5m])) > 0.05 and sum without (shard) (starcite_groups_led) > 0 and sum without (shard) (starcite_groups_not_ready) == 0)"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Over 5 % of the requests get a status of 5xx; check `starcite status` and the log."
      - alert: StarciteAppendsSlow
        expr: "histogram_quantile(0.99, sum without (operation, phase, outcome) (rate(starcite_request_duration_ms_bucket[5m]))) > 500"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Over 1 % of the appends take more than half a second; check disk, CPU and network."
      - alert: StarciteBackupFails
        expr: "rate(prober_probe_total{container='starcite-backup',result='failed'}[5m]) > 0"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "A pod's scheduled backup fails; read the log of its container starcite-backup."
      - alert: StarciteArchiveRenewalFails
        expr: "starcite_archive_renewal_failing > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The node cannot renew its S3 credentials; `starcite status` shows the error."
      - alert: StarciteBackpressure
        expr: "sum without (shard, reason) (rate(starcite_event_store_backpressure_total[5m])) > 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Requests are refused (backpressure): memory, log or disk is full."
      - alert: StarciteSlowDisk
        expr: "histogram_quantile(0.5, sum without (shard) (rate(starcite_log_sync_seconds_bucket[5m]))) > 0.005"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The median log sync takes more than 5 ms; `starcite doctor` measures the drive."
      - alert: StarciteDamagedBlocks
        expr: "sum without (shard) (rate(starcite_chunk_read_failures_total[5m])) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Stored blocks are damaged or can't be read; replace the drive."
      - alert: StarciteErasureFails
        expr: "sum without (shard) (rate(starcite_erasures_failed_total[5m])) > 0"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Events of deleted sessions cannot be overwritten; the server's log names the file."
      - alert: StarciteConnectionsRefused
        expr: "sum without (core) (rate(starcite_connections_refused_total[5m])) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Too many connections are open; raise the limit on open files."
      - alert: StarciteAuditLinesDropped
        expr: "sum without (class) (rate(starcite_audit_lines_dropped_total{class!='unauthenticated'}[5m])) > 0"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "Audit lines were dropped; check the log's reader, and look for a flood of refusals."
