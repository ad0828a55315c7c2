# Alerts for Prometheus.  One job is one cluster, and its name begins with "matchengine"; docs/guides/monitoring.md has an example.
# Other jobs have names that begin with "matchengine-gateway", "matchengine-proxy" or, for exporters and archives, "matchengine-export".
groups:
  - name: matchengine
    rules:
      - alert: MatchengineNodeDown
        expr: up{job=~"matchengine.*", job!~"matchengine-(export|gateway|proxy).*"} == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: Start the process again. If its disk is lost, replace the node (docs/guides/recovery.md).

      - alert: MatchengineRestarts
        # A process that is started again at once is never down for long enough.
        expr: changes(process_start_time_seconds{job=~"matchengine.*"}[10m]) >= 3
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} keeps crashing: it has started {{ $value }} times in 10 minutes"
          action: Its log says why it stops, such as a full disk or a lack of memory.

      - alert: MatchengineNoLeader
        # A node that does not answer has only the metric up.  A voter that keeps crashing restores the majority for
        # moments, so the times without a leader are also added up.
        expr: >-
          max by (job) (matchengine_is_leader or up{job=~"matchengine.*", job!~"matchengine-(export|gateway|proxy).*"} * 0) == 0
          or sum_over_time((max by (job) (matchengine_has_leader) == bool 0)[2m:15s]) >= 3
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader to execute orders, or keeps losing it"
          action: Start the voters that are down; a majority of them has to run. If all run, the logs say why no election succeeds.

      - alert: MatchengineNoCommits
        # A leader measures its own stall, which is known sooner.  The indexes also cover leaders that come and go.
        expr: >-
          max by (job) (matchengine_last_index offset 1m) > max by (job) (matchengine_commit_index)
          and max by (job) (matchengine_commit_index) == max by (job) (matchengine_commit_index offset 1m)
          or max by (job) (matchengine_commit_stall_seconds) >= 5
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has entries waiting, and commits none"
          action: A majority of the voters has to write its log. Look for voters that are down, keep crashing, have a full or hanging disk, or are behind a slow link.

      - alert: MatchengineNoReserve
        expr: sum by (job) (matchengine_is_voter) <= floor(max by (job) (matchengine_voters) / 2) + 1 and max by (job) (matchengine_voters) > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} stops if one more voter fails"
          action: Start the voters that are down, or replace them (docs/guides/recovery.md).

      - alert: MatchengineNodeAlone
        expr: matchengine_has_leader == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs and hears no leader"
          action: Look for a cut network between this node and the others, or a node that was removed from the cluster.

      - alert: MatchengineReplicasDiffer
        expr: >-
          count by (job) (count_values by (job) ("answers", matchengine_answers_minute % 1048576 * 4294967296 + matchengine_answers_checksum))
          > count by (job) (count_values by (job) ("minute", matchengine_answers_minute))
        labels: {severity: critical}
        annotations:
          summary: "Nodes of {{ $labels.job }} have given different answers to the same commands"
          action: Run `matchengine cluster status`, which compares their states, and keep the directory of each node. Replace those that differ from the majority.

      - alert: MatchengineElections
        expr: increase(matchengine_terms_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value | humanize }} elections in 15 minutes"
          action: The logs give the reason of each election (docs/guides/operations.md). It is a slow disk, a busy machine or the network.

      - alert: MatchengineSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(matchengine_sync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A sync of the log of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          action: Look for other programs that write to this disk. Give the log a disk of its own.

      - alert: MatchengineSlowSyncs
        # MatchengineSlowDisk is about the slowest syncs of several minutes, and this alert about the median of seconds.
        expr: matchengine_recent_sync_seconds > 0.1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Most syncs of the log of {{ $labels.instance }} take {{ $value | humanizeDuration }} or longer"
          action: Check whether its disk is failing or throttled, and what else writes to it. If this node leads, transfer leadership.

      - alert: MatchengineSlowCommits
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(matchengine_commit_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} wait {{ $value | humanizeDuration }} for an answer"
          action: Compare the times of sync and execution, which are parts of it. The rest is the network, or a lack of CPU time.

      - alert: MatchengineSlowExecution
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(matchengine_apply_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} needs {{ $value | humanizeDuration }} to execute an entry"
          action: Look for a lack of CPU time, and for clients that send commands with very many fills.

      - alert: MatchengineSlowKernel
        expr: matchengine_kernel_is_compiled == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} matches orders in plain Python"
          action: Install a wheel with the compiled kernel, or a C compiler before the installation.

      - alert: MatchengineFollowerBehind
        expr: matchengine_peer_lag_entries > 10000 or matchengine_commit_index - matchengine_applied_index > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.peer }}{{ . }}{{ else }}{{ $labels.instance }}{{ end }} is {{ $value | humanize }} entries behind"
          action: Look at the disk and the CPU time of this node. Its log says if it cannot be reached.

      - alert: MatchengineFollowerStalled
        expr: >-
          matchengine_applied_index == matchengine_applied_index offset 30s
          and matchengine_applied_index < on (job) group_left max by (job) (matchengine_commit_index offset 30s)
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is behind, and has applied nothing for 45 s"
          action: "`matchengine cluster status` says whether it is being sent a snapshot or large entries. If not, check its disk, its CPU time and the link to it."

      - alert: MatchengineSnapshotsInARow
        expr: avg_over_time(matchengine_peer_gets_snapshot[15m]) > 0.5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is sent snapshots all the time"
          action: It restores a snapshot more slowly than the log grows. Add it again when there is less traffic, or start the leader with more --trailing-entries.

      - alert: MatchengineUnstorableState
        expr: matchengine_state_is_unstorable == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot take a snapshot, so its log grows on disk and in memory"
          action: "`matchengine cluster status` names the field. Correct the program before memory runs out (docs/guides/library-cluster.md)."

      - alert: MatchengineTimerFails
        expr: matchengine_timers_failing > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} leads, but a timer of its machine fails and sends no command"
          action: "`matchengine cluster status` names the timer, and the node's log has the error. Correct the program."

      - alert: MatchengineLeaderJobFailed
        expr: matchengine_leader_jobs_failed > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} leads, but an exception has ended its job"
          action: The node's log has the exception. Transfer leadership to start the job again, and pass restart=True to on_leadership.

      - alert: MatchengineLeaderJobKeepsFailing
        expr: increase(matchengine_leader_job_restarts_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has to start its leader's job again and again"
          action: The node's log has the exceptions.

      - alert: MatchengineFailures
        expr: sum by (job, instance, error) (rate(matchengine_proposals_failed_total[5m])) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} entries a second ({{ $labels.error }})"
          action: BusyError means too much load; NotLeaderError, clients that do not look for the leader.

      - alert: MatchengineQueue
        expr: min_over_time(matchengine_proposals_pending[5m]) > 1000
        labels: {severity: warning}
        annotations:
          summary: "At least {{ $value | humanize }} entries have waited at {{ $labels.instance }} for 5 minutes"
          action: Clients send more than the cluster executes. Larger batches cost less for each order.

      - alert: MatchengineDiskFull
        expr: matchengine_disk_free_bytes < 2e9 or predict_linear(matchengine_disk_free_bytes[1h], 4 * 3600) < 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, or will be within four hours"
          action: Make room. A node stops when it cannot write its log.

      - alert: MatchengineJournalOutgrowsDisk
        expr: >-
          matchengine_disk_free_bytes < (matchengine_journal_limit_bytes > 0) - matchengine_journal_bytes + 2e9
          or predict_linear(matchengine_disk_free_bytes[6h], 3 * 86400) < 0 and matchengine_journal_limit_bytes == 0
          and matchengine_journal_bytes > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has too little room for what its journal will keep"
          action: Make room, or start the node with a smaller --journal-size. A node stops when it cannot write its journal.

      - alert: MatchengineJournalIncomplete
        expr: matchengine_journal_missing_entries > 0 and deriv(matchengine_journal_missing_entries[5m]) >= 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The journal of {{ $labels.instance }} lacks {{ $value | humanize }} entries, and gets them from no other node"
          action: Start the nodes that are down. If `matchengine cluster status` calls entries lost, put their files back or run `matchengine cluster accept-loss` (docs/guides/journal.md).

      - alert: MatchengineGatewayDown
        # Service discovery drops the targets of pods that do not run, so a component without targets counts too.
        expr: >-
          up{job=~"matchengine-gateway.*"} == 0
          or max by (job, component) (count_over_time(up{job=~"matchengine-gateway.*"}[1h])) unless on (job, component) up
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The gateway {{ or $labels.instance $labels.component $labels.job }} does not answer"
          action: Its last output says why it stopped. If it runs, it hangs, so restart it.

      - alert: MatchengineGatewayNotReady
        expr: avg_over_time(matchengine_gateway_is_ready[1m]) <= 0.5
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The gateway {{ $labels.instance }} cannot pass orders to the cluster"
          action: Unless an alert names the cluster or a certificate, check the network to the nodes. Its log and /readyz give the reason.

      - alert: MatchengineGatewayFailures
        expr: rate(matchengine_gateway_requests_total{outcome=~"failed|overloaded"}[1m]) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Requests at the gateway {{ $labels.instance }} keep ending as {{ $labels.outcome }}"
          action: Its log explains failed requests. Overloaded means too many connections, or a full queue at the leader.

      - alert: MatchengineGatewayLateRequests
        # Not a share of all requests, in which busy clients would hide one that cannot trade.
        expr: rate(matchengine_gateway_requests_total{outcome="late"}[1m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} requests a second miss their window at the gateway {{ $labels.instance }}"
          action: With a backlog, clients send more than it executes, so add a gateway. Otherwise check the clocks of gateway and clients.

      - alert: MatchengineGatewayRefusals
        expr: >-
          rate(matchengine_gateway_requests_total{outcome=~"denied|limited"}[1m])
          / ignoring (outcome) group_left sum without (outcome) (rate(matchengine_gateway_requests_total[1m])) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests at the gateway {{ $labels.instance }} are {{ $labels.outcome }}"
          action: If denied, check its key file and the grants of its certificate. If limited, check --max-requests and --max-client-weight.

      - alert: MatchengineGatewayBacklog
        expr: >-
          matchengine_gateway_oldest_pending_seconds > 2
          or on (job, instance) histogram_quantile(0.5, rate(matchengine_gateway_request_seconds_bucket[1m])) > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Requests wait {{ $value | humanizeDuration }} at the gateway {{ $labels.instance }}"
          action: Unless the cluster is slow, the gateway lacks CPU time, or a client sends more than it executes. Add a gateway.

      - alert: MatchengineProxyDown
        expr: probe_success{job=~"matchengine-proxy.*"} == 0 or up{job=~"matchengine-proxy.*"} == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The probe of the public address {{ $labels.instance }} fails"
          action: Unless an alert names the gateways, check nginx, its certificate, the firewall, and the blackbox exporter itself.

      - alert: MatchengineProxyCertificateExpires
        expr: probe_ssl_earliest_cert_expiry{job=~"matchengine-proxy.*"} - time() < 28 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The HTTPS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          action: Renew it, and reload nginx.

      - alert: MatchengineExportDown
        # Service discovery drops the target of a pod that does not run, so the last hour counts too.
        expr: >-
          max by (job, instance) (count_over_time(up{job=~"matchengine-export.*"}[1h]))
          unless on (job, instance) up == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The exporter or archive {{ $labels.instance }} does not answer"
          action: Its last output says why it stopped. Start it again before the journal's retention passes its position (docs/guides/monitoring.md).

      - alert: MatchengineExportStalled
        expr: matchengine_export_stalled_seconds > 120
        labels: {severity: warning}
        annotations:
          summary: "The exporter or archive {{ $labels.instance }} has made no progress for {{ $value | humanizeDuration }}"
          action: Its output says what it waits for, such as the nodes, the database, a lock or the brokers.

      - alert: MatchengineExportNearRetention
        # A new export also begins far behind, but its lag shrinks.
        expr: >-
          matchengine_export_lag_entries / matchengine_export_retained_entries > 0.5
          and deriv(matchengine_export_lag_entries[2m]) >= 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value | humanizePercentage }} of the journal and is not catching up"
          action: Rows are lost when the retention passes it. Remove what slows it down, or raise --journal-size and --journal-days on a node that it reads.

      - alert: MatchengineSessionsFull
        expr: matchengine_sessions / matchengine_sessions_limit > 0.8
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the possible sessions are open"
          action: "`matchengine session list` shows whose they are, and `matchengine session close` ends them."

      - alert: MatchengineLifetimeLimit
        expr: max by (job, resource) (matchengine_lifetime_used / matchengine_lifetime_limit) >= 0.8
        labels: {severity: warning}
        annotations:
          summary: "The exchange has used {{ $value | humanizePercentage }} of the {{ $labels.resource }} that it can ever have"
          action: Plan a further cluster (docs/reference/limits.md).

      - alert: MatchengineOldFeatureLevel
        # A rolling upgrade is below the newest level until its last node has restarted.
        expr: max by (job) (matchengine_feature_level_behind) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is held below its newest feature level, so it lacks that level's corrections"
          action: "`matchengine cluster status` names the node that has feature_level or an older version. Remove the setting, or upgrade the node."

      - alert: MatchengineFilesFull
        expr: process_open_fds{job=~"matchengine.*"} / process_max_fds > 0.8
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has opened {{ $value | humanizePercentage }} of the files that it may open"
          action: Raise the limit (`ulimit -n`), or look for clients that open connections without end.

      - alert: MatchengineWrongClock
        expr: abs(matchengine_clock_offset_seconds) > 1
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} away from the cluster's time"
          action: Check the time service (NTP) of all nodes. This one votes, but does not lead until its clock is right.

      - alert: MatchengineTimeAhead
        expr: matchengine_exchange_time_ahead_seconds > 5
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "The exchange's time on {{ $labels.instance }} is {{ $value | humanizeDuration }} ahead, and stands still"
          action: Set the clocks of all nodes, then run `matchengine time repair`.

      - alert: MatchengineCertificateExpires
        expr: matchengine_certificate_expiry_timestamp_seconds - time() < 28 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          action: Renew it (docs/guides/security.md). Only the https certificate needs a restart.

      - alert: MatchengineCertificateExpiresSoon
        expr: matchengine_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} has expired, or will within three days"
          action: Renew it at once (docs/guides/security.md). With an expired certificate, a node or a gateway serves nobody, and an exporter stops.
