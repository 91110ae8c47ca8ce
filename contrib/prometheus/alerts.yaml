# Alerts for a cluster whose nodes serve /metrics (`metrics.listen` in config.yaml). Only the leader exports cluster-wide
# series, so they move between instances and the expressions drop `instance`. The runbooks are in
# docs/operating/troubleshooting.md, "Alerts". Links point to the installed package's manual. To use a copy on the web,
# configure Prometheus with: global: { external_labels: { claudecluster_docs: "https://…/docs/operating" } }.
groups:
  - name: claudecluster
    rules:
      - alert: ClaudeclusterNoLeader
        # Also fires if no node responds.
        expr: sum without (instance) (claudecluster_node_leads) == 0 or absent(claudecluster_node_leads)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The cluster has no leader. It may have lost quorum, and updates cannot proceed.
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#no-leader'
      - alert: ClaudeclusterNoWrites
        expr: time() - max without (instance) (claudecluster_probe_last_write_timestamp_seconds) > 60
        labels: { severity: critical }
        annotations:
          summary: No voter's probe has written to the store for a minute.
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#no-writes'
      - alert: ClaudeclusterNoMargin
        # One voter alone, or two, have no margin to lose.
        expr: >-
          max without (instance) (claudecluster_quorum_margin) < 1 and max without (instance) (claudecluster_voters) > 2
          unless max without (instance) (claudecluster_nodes_rebooting) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The cluster loses quorum if one more voter fails.
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#no-quorum-margin'
      - alert: ClaudeclusterNodeAway
        expr: >-
          max without (instance) (claudecluster_nodes{status="offline"}) > 0
          unless ignoring (status)
          max without (instance, status) (claudecluster_nodes{status="offline"}) <= max without (instance) (claudecluster_nodes_rebooting)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes are offline."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#node-offline-or-unhealthy'
      - alert: ClaudeclusterNodeIll
        expr: max without (instance) (claudecluster_nodes_unhealthy) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes are online but unhealthy."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#node-offline-or-unhealthy'
      - alert: ClaudeclusterUpdateFailed
        expr: sum without (instance, outcome) (increase(claudecluster_updates_total{outcome=~"rolled-back|reverted|failed"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: An update failed, was rolled back or was reverted.
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#update-failed'
      - alert: ClaudeclusterUpdateWaits
        expr: max without (instance) (claudecluster_update_wait_seconds) > 1800
        labels: { severity: warning }
        annotations:
          summary: The update has been waiting on the same condition for 30 minutes and may need an operator.
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#update-waiting'
      - alert: ClaudeclusterStraggler
        expr: max without (instance) (claudecluster_stragglers) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes do not run the cluster's current release."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#node-on-another-release'
      - alert: ClaudeclusterCertificateEnds
        expr: claudecluster_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The certificate of {{ $labels.instance }} expires within a week, and its renewal is overdue.
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#certificate-expires-soon'
      - alert: ClaudeclusterClockDiffers
        expr: max without (instance) (abs(claudecluster_clock_difference_seconds)) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The clock of {{ $labels.node }} differs by {{ $value | humanizeDuration }} from the other nodes.
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#clock-differs'
      - alert: ClaudeclusterBackupFailed
        expr: max without (instance) (claudecluster_backup_failed) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The last backup of the store failed.
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#backup-failed'
      - alert: ClaudeclusterStoreFills
        expr: max without (instance) (claudecluster_store_size_bytes / claudecluster_store_quota_bytes) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The store is at {{ $value | humanizePercentage }} of its quota.
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#store-nearly-full'
      - alert: ClaudeclusterServiceDown
        expr: >-
          max without (instance, state) (claudecluster_service_instances{state="healthy"}) == 0
          and max without (instance) (claudecluster_service_enabled) == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.service }} has no healthy instance."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#service-down'
      - alert: ClaudeclusterServiceDegraded
        expr: >-
          sum without (state) (max without (instance) (claudecluster_service_instances{state=~"starting|unhealthy|stopped"})) > 0
          and max without (instance, state) (claudecluster_service_instances{state="healthy"}) > 0
          and max without (instance) (claudecluster_service_enabled) == 1
          and max without (instance) (claudecluster_service_deployment_running) == 0
          unless ignoring (service) max without (instance) (claudecluster_nodes_rebooting) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.service }} is not healthy on {{ $value }} of its hosts."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#service-degraded'
      - alert: ClaudeclusterServiceCrashLoop
        expr: max without (instance) (claudecluster_service_crash_looping_instances) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.service }} keeps crashing on {{ $value }} of its hosts."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#service-crash-loop'
      - alert: ClaudeclusterDeploymentFailed
        expr: >-
          max without (instance) (claudecluster_service_deployment_failed) == 1
          and time() - max without (instance) (claudecluster_service_deployment_end_timestamp_seconds) < 900
        labels: { severity: warning }
        annotations:
          summary: "The latest deployment of {{ $labels.service }} failed, was rolled back or was reverted."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#deployment-failed'
      - alert: ClaudeclusterDeploymentSlow
        expr: >-
          max without (instance) (claudecluster_service_deployment_running) == 1
          and time() - max without (instance) (claudecluster_service_deployment_start_timestamp_seconds) > 3600 + 60 * sum without (state) (max without (instance) (claudecluster_service_instances))
        labels: { severity: warning }
        annotations:
          summary: "The deployment of {{ $labels.service }} has been running for more than an hour and may need an operator."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#deployment-slow'
      - alert: ClaudeclusterServiceStraggler
        expr: max without (instance) (claudecluster_service_stragglers) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.service }} does not run its current release on {{ $value }} of its hosts."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#host-on-another-release-of-a-service'
      - alert: ClaudeclusterProcessDown
        # A singleton has its own alert.
        expr: >-
          max without (instance) (claudecluster_service_process_replicas_healthy) == 0
          and ignoring (process) max without (instance) (claudecluster_service_enabled) == 1
          and ignoring (process) max without (instance) (claudecluster_service_deployment_running) == 0
          unless max without (instance, state) (claudecluster_service_singleton_state)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The process {{ $labels.process }} of {{ $labels.service }} has no healthy replica."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#process-down'
      - alert: ClaudeclusterSingletonDown
        expr: >-
          max without (instance, state) (claudecluster_service_singleton_state{state="healthy"}) == 0
          and ignoring (process) max without (instance) (claudecluster_service_enabled) == 1
          unless ignoring (service, process) max without (instance) (claudecluster_nodes_rebooting) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The singleton {{ $labels.process }} of {{ $labels.service }} is not healthy, or its state is unknown."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#singleton-down'
      - alert: ClaudeclusterServiceQuorumLost
        # The quorum is unknown while most hosts are silent. A member that is up then shows that it holds.
        expr: >-
          (max without (instance) (claudecluster_service_has_quorum) == 0 or max without (instance) (claudecluster_service_members_up) == 0)
          and max without (instance) (claudecluster_service_enabled) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.service }} has lost its quorum, or none of its members is known to be up."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#quorum-of-a-service'
      - alert: ClaudeclusterServiceMemberMissing
        expr: >-
          max without (instance) (claudecluster_service_members_up) < max without (instance) (claudecluster_service_members)
          and max without (instance) (claudecluster_service_enabled) == 1
          and max without (instance) (claudecluster_service_deployment_running) == 0
          unless ignoring (service) max without (instance) (claudecluster_nodes_rebooting) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A member of {{ $labels.service }} is down, is not caught up, or gives no answer."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#quorum-of-a-service'
      - alert: ClaudeclusterScheduledRunFailed
        # The totals are stored, so they continue on the next leader. The first half covers a schedule that is younger
        # than 15 minutes, and the second half the runs that were missed while no leader reported.
        expr: >-
          max without (instance) (claudecluster_service_schedule_runs{result!="succeeded"})
          > min without (instance) (min_over_time(claudecluster_service_schedule_runs[15m]))
          or max without (instance) (claudecluster_service_schedule_runs{result!="succeeded"})
          > max without (instance) (max_over_time(claudecluster_service_schedule_runs[7d] offset 15m))
        labels: { severity: warning }
        annotations:
          summary: "The schedule {{ $labels.schedule }} of {{ $labels.service }} has a {{ $labels.result }} run."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#scheduled-run-failed'
      - alert: ClaudeclusterScheduleStalled
        # The next time stays in the past while the leader cannot record a run.
        expr: >-
          max without (instance) (claudecluster_service_schedule_stalled) == 1
          or time() - max without (instance) (claudecluster_service_schedule_next_timestamp_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The schedule {{ $labels.schedule }} of {{ $labels.service }} starts no runs although it is not paused."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#schedule-stalled'
      - alert: ClaudeclusterDomainCertificateExpiring
        expr: max without (instance) (claudecluster_service_certificate_expiry_timestamp_seconds) - time() < 10 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.domain }} has less than 10 days left."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#domain-certificate'
      - alert: ClaudeclusterDomainWithoutCertificate
        expr: max without (instance) (claudecluster_service_certificate_valid) == 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.domain }} has no valid certificate."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#domain-certificate'
      - alert: ClaudeclusterProxyProblem
        expr: max without (instance) (claudecluster_service_proxy_problems) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "A proxy of {{ $labels.service }} reports a problem."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#proxy-problem'
      - alert: ClaudeclusterServiceErrors
        # Each node counts the requests of its own instances. A few failures of a quiet service do not fire.
        expr: >-
          sum without (instance, version, build_hash) (rate(claudecluster_service_request_failures_total[5m]))
          / sum without (instance, version, build_hash) (rate(claudecluster_service_requests_total[5m])) > 0.05
          and sum without (instance, version, build_hash) (increase(claudecluster_service_request_failures_total[5m])) >= 10
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.service }} fail."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#service-errors'
      - alert: ClaudeclusterServiceSlow
        expr: >-
          histogram_quantile(0.95, sum without (instance, version, build_hash) (rate(claudecluster_service_response_duration_seconds_bucket[5m]))) > 2.5
          and sum without (instance, version, build_hash) (increase(claudecluster_service_response_duration_seconds_count[5m])) >= 100
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "More than 5% of the responses of {{ $labels.service }} take longer than 2.5 seconds."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#service-slow'
      - alert: ClaudeclusterMaintenanceLong
        expr: max without (instance) (claudecluster_service_maintenance) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.service }} has been in maintenance for an hour."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#maintenance-still-on'
      # It keeps the severity of the condition. The hosts have waited already.
      - alert: ClaudeclusterCondition
        expr: >-
          max without (instance)
          (claudecluster_condition{severity!="info",code=~"node.(disk-low|overloaded)|snapshot.(behind|other-cluster)|service.(errors|data-missing|data-read-only|data-replaced|database-down|redis-down|out-of-memory|collation-changed|database-outdated|exposed|stop-failed|write-denied)"}) > 0
        annotations:
          summary: "{{ $labels.subject }} has the condition {{ $labels.code }}."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#condition'
      - alert: ClaudeclusterSnapshotLate
        expr: max without (instance) (claudecluster_service_snapshot_late_hosts) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The snapshots of {{ $labels.service }} are late ({{ $labels.task }})."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#snapshot-late-or-failed'
      - alert: ClaudeclusterSnapshotFailed
        expr: max without (instance) (claudecluster_service_snapshot_failed_hosts) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The snapshots of {{ $labels.service }} fail ({{ $labels.task }})."
          runbook_url: '{{ or $externalLabels.claudecluster_docs "file:///usr/share/doc/claudecluster" }}/troubleshooting.md#snapshot-late-or-failed'
