# promtool test rules contrib/prometheus/alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a leader change during an update fires no alert
    interval: 1m
    input_series:
      - { series: 'claudecluster_node_leads{instance="n1"}', values: "1 1 0x30" }
      - { series: 'claudecluster_node_leads{instance="n2"}', values: "0 0 1x30" }
      - { series: 'claudecluster_quorum_margin{instance="n1"}', values: "1 0 _x30" }
      - { series: 'claudecluster_quorum_margin{instance="n2"}', values: "_ _ 0 1x29" }
      - { series: 'claudecluster_updates_total{instance="n2",outcome="committed"}', values: "_ _ 0x5 1x20" }
      - { series: 'claudecluster_updates_total{instance="n2",outcome="rolled-back"}', values: "_ _ 0x29" }
    alert_rule_test:
      - { eval_time: 10m, alertname: ClaudeclusterNoLeader, exp_alerts: [] }
      - { eval_time: 10m, alertname: ClaudeclusterNoMargin, exp_alerts: [] }
      - { eval_time: 10m, alertname: ClaudeclusterUpdateFailed, exp_alerts: [] }
  - name: a slow planned reboot fires no alert
    interval: 1m
    input_series:
      - { series: 'claudecluster_nodes_rebooting{instance="n1"}', values: "1x15" }
      - { series: 'claudecluster_quorum_margin{instance="n1"}', values: "0x15" }
      - { series: 'claudecluster_voters{instance="n1"}', values: "3x15" }
      - { series: 'claudecluster_nodes{instance="n1",status="offline"}', values: "1x15" }
    alert_rule_test:
      - { eval_time: 14m, alertname: ClaudeclusterNoMargin, exp_alerts: [] }
      - { eval_time: 14m, alertname: ClaudeclusterNodeAway, exp_alerts: [] }
  - name: a voter that stays offline fires NoMargin and NodeAway
    interval: 1m
    input_series:
      - { series: 'claudecluster_node_leads{instance="n1"}', values: "1x30" }
      - { series: 'claudecluster_quorum_margin{instance="n1"}', values: "1 0x30" }
      - { series: 'claudecluster_voters{instance="n1"}', values: "3x31" }
      - { series: 'claudecluster_nodes{instance="n1",status="offline"}', values: "0 1x30" }
    alert_rule_test:
      - eval_time: 10m
        alertname: ClaudeclusterNoMargin
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The cluster loses quorum if one more voter fails.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#no-quorum-margin
      - eval_time: 10m
        alertname: ClaudeclusterNodeAway
        exp_alerts:
          - exp_labels: { severity: warning, status: offline }
            exp_annotations:
              summary: 1 nodes are offline.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#node-offline-or-unhealthy
  - name: a lost quorum fires NoLeader
    interval: 1m
    input_series:
      - { series: 'claudecluster_node_leads{instance="n1"}', values: "1 1 0x10" }
      - { series: 'claudecluster_node_leads{instance="n2"}', values: "0x12" }
    alert_rule_test:
      - eval_time: 5m
        alertname: ClaudeclusterNoLeader
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: The cluster has no leader. It may have lost quorum, and updates cannot proceed.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#no-leader
  - name: the loss of all nodes fires NoLeader
    interval: 1m
    input_series:
      - { series: 'claudecluster_node_leads{instance="n1"}', values: "1 1 _x20" }
    alert_rule_test:
      - eval_time: 15m
        alertname: ClaudeclusterNoLeader
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: The cluster has no leader. It may have lost quorum, and updates cannot proceed.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#no-leader
  - name: a cluster of one voter does not fire NoMargin
    interval: 1m
    input_series:
      - { series: 'claudecluster_quorum_margin{instance="n1"}', values: "0x30" }
      - { series: 'claudecluster_voters{instance="n1"}', values: "1x30" }
    alert_rule_test:
      - { eval_time: 20m, alertname: ClaudeclusterNoMargin, exp_alerts: [] }
  - name: a rollback fires UpdateFailed once
    interval: 1m
    input_series:
      - { series: 'claudecluster_updates_total{instance="n1",outcome="rolled-back"}', values: "0x5 1x60" }
    alert_rule_test:
      - eval_time: 8m
        alertname: ClaudeclusterUpdateFailed
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: An update failed, was rolled back or was reverted.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#update-failed
      - { eval_time: 40m, alertname: ClaudeclusterUpdateFailed, exp_alerts: [] }
  - name: NoWrites fires only if no voter can write
    interval: 1m
    input_series:
      - { series: 'claudecluster_probe_last_write_timestamp_seconds{instance="n1"}', values: "0x30" }
      - { series: 'claudecluster_probe_last_write_timestamp_seconds{instance="n2"}', values: "0+60x10 600x19" }
    alert_rule_test:
      - { eval_time: 10m, alertname: ClaudeclusterNoWrites, exp_alerts: [] }
      - eval_time: 12m
        alertname: ClaudeclusterNoWrites
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: No voter's probe has written to the store for a minute.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#no-writes
  - name: a node that stays unhealthy fires NodeIll
    interval: 1m
    input_series:
      - { series: 'claudecluster_nodes_unhealthy{instance="n1"}', values: "0 1x20" }
    alert_rule_test:
      - { eval_time: 5m, alertname: ClaudeclusterNodeIll, exp_alerts: [] }
      - eval_time: 10m
        alertname: ClaudeclusterNodeIll
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: 1 nodes are online but unhealthy.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#node-offline-or-unhealthy
  - name: an update that waits on one condition fires UpdateWaits after 30 minutes
    interval: 1m
    input_series:
      - { series: 'claudecluster_update_wait_seconds{instance="n1"}', values: "0+60x60" }
    alert_rule_test:
      - { eval_time: 30m, alertname: ClaudeclusterUpdateWaits, exp_alerts: [] }
      - eval_time: 31m
        alertname: ClaudeclusterUpdateWaits
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The update has been waiting on the same condition for 30 minutes and may need an operator.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#update-waiting
  - name: a straggler fires an alert only if it stays out of date
    interval: 1m
    input_series:
      - { series: 'claudecluster_stragglers{instance="n1"}', values: "1x10 0 2x50" }
    alert_rule_test:
      - { eval_time: 30m, alertname: ClaudeclusterStraggler, exp_alerts: [] }
      - eval_time: 45m
        alertname: ClaudeclusterStraggler
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: 2 nodes do not run the cluster's current release.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#node-on-another-release
  - name: CertificateEnds names a node whose certificate expires within a week, but not in eight days
    interval: 1m
    input_series:
      - { series: 'claudecluster_certificate_expiry_timestamp_seconds{instance="n1"}', values: "500000x120" }
      - { series: 'claudecluster_certificate_expiry_timestamp_seconds{instance="n2"}', values: "691200x120" }
    alert_rule_test:
      - eval_time: 90m
        alertname: ClaudeclusterCertificateEnds
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1 }
            exp_annotations:
              summary: The certificate of n1 expires within a week, and its renewal is overdue.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#certificate-expires-soon
  - name: ClockDiffers names the node and survives a leader change
    interval: 1m
    input_series:
      - { series: 'claudecluster_clock_difference_seconds{instance="n2",node="n1"}', values: "-10800x5 _x20" }
      - { series: 'claudecluster_clock_difference_seconds{instance="n3",node="n1"}', values: "_x5 -10800x20" }
    alert_rule_test:
      - { eval_time: 3m, alertname: ClaudeclusterClockDiffers, exp_alerts: [] }
      - eval_time: 10m
        alertname: ClaudeclusterClockDiffers
        exp_alerts:
          - exp_labels: { severity: warning, node: n1 }
            exp_annotations:
              summary: The clock of n1 differs by 3h 0m 0s from the other nodes.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#clock-differs
  - name: a failed backup fires BackupFailed unless the next one succeeds
    interval: 1m
    input_series:
      - { series: 'claudecluster_backup_failed{instance="n1"}', values: "1x10 0x10 1x30" }
    alert_rule_test:
      - { eval_time: 20m, alertname: ClaudeclusterBackupFailed, exp_alerts: [] }
      - eval_time: 45m
        alertname: ClaudeclusterBackupFailed
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The last backup of the store failed.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#backup-failed
  - name: StoreFills fires before the store is full
    interval: 1m
    input_series:
      - { series: 'claudecluster_store_size_bytes{instance="n1"}', values: "70x10 85x20" }
      - { series: 'claudecluster_store_quota_bytes{instance="n1"}', values: "100x31" }
    alert_rule_test:
      - { eval_time: 10m, alertname: ClaudeclusterStoreFills, exp_alerts: [] }
      - eval_time: 20m
        alertname: ClaudeclusterStoreFills
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The store is at 85% of its quota.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#store-nearly-full
  - name: runbook links use the configured address of the manual
    interval: 1m
    external_labels: { claudecluster_docs: "https://docs.example" }
    input_series:
      - { series: 'claudecluster_backup_failed{instance="n1"}', values: "1x60" }
    alert_rule_test:
      - eval_time: 45m
        alertname: ClaudeclusterBackupFailed
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: The last backup of the store failed.
              runbook_url: https://docs.example/troubleshooting.md#backup-failed
  - name: ServiceDown fires across a change of leader, but not for a stopped service
    interval: 1m
    input_series:
      - {
          series: 'claudecluster_service_instances{instance="n1",service="shop",state="healthy"}',
          values: "3x4 0 0 stale",
        }
      - { series: 'claudecluster_service_enabled{instance="n1",service="shop"}', values: "1x6 stale" }
      - { series: 'claudecluster_service_instances{instance="n2",service="shop",state="healthy"}', values: "_x7 0x9" }
      - { series: 'claudecluster_service_enabled{instance="n2",service="shop"}', values: "_x7 1x9" }
      - { series: 'claudecluster_service_instances{instance="n1",service="blog",state="healthy"}', values: "0x20" }
      - { series: 'claudecluster_service_enabled{instance="n1",service="blog"}', values: "0x20" }
    alert_rule_test:
      - { eval_time: 6m, alertname: ClaudeclusterServiceDown, exp_alerts: [] }
      - eval_time: 8m
        alertname: ClaudeclusterServiceDown
        exp_alerts:
          - exp_labels: { severity: critical, service: shop }
            exp_annotations:
              summary: shop has no healthy instance.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#service-down
  - name: ServiceDegraded fires for an instance that stays unhealthy after a deployment
    interval: 1m
    input_series:
      - { series: 'claudecluster_service_instances{instance="n1",service="shop",state="healthy"}', values: "2x30" }
      - { series: 'claudecluster_service_instances{instance="n1",service="shop",state="unhealthy"}', values: "1x30" }
      - { series: 'claudecluster_service_enabled{instance="n1",service="shop"}', values: "1x30" }
      - { series: 'claudecluster_service_deployment_running{instance="n1",service="shop"}', values: "1x10 0x19" }
    alert_rule_test:
      - { eval_time: 10m, alertname: ClaudeclusterServiceDegraded, exp_alerts: [] }
      - { eval_time: 14m, alertname: ClaudeclusterServiceDegraded, exp_alerts: [] }
      - eval_time: 20m
        alertname: ClaudeclusterServiceDegraded
        exp_alerts:
          - exp_labels: { severity: warning, service: shop }
            exp_annotations:
              summary: shop is not healthy on 1 of its hosts.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#service-degraded
  - name: DeploymentFailed fires for 15 minutes, even for the first deployment
    interval: 1m
    input_series:
      - { series: 'claudecluster_service_deployment_failed{instance="n1",service="shop"}', values: "_x5 1x30" }
      - {
          series: 'claudecluster_service_deployment_end_timestamp_seconds{instance="n1",service="shop"}',
          values: "_x5 300x30",
        }
    alert_rule_test:
      - { eval_time: 4m, alertname: ClaudeclusterDeploymentFailed, exp_alerts: [] }
      - { eval_time: 25m, alertname: ClaudeclusterDeploymentFailed, exp_alerts: [] }
      - eval_time: 6m
        alertname: ClaudeclusterDeploymentFailed
        exp_alerts:
          - exp_labels: { severity: warning, service: shop }
            exp_annotations:
              summary: The latest deployment of shop failed, was rolled back or was reverted.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#deployment-failed
  - name: DeploymentSlow allows an hour and a minute per host
    interval: 1m
    input_series:
      - { series: 'claudecluster_service_deployment_running{instance="n1",service="shop"}', values: "1x90" }
      - {
          series: 'claudecluster_service_deployment_start_timestamp_seconds{instance="n1",service="shop"}',
          values: "0x90",
        }
      - { series: 'claudecluster_service_instances{instance="n1",service="shop",state="healthy"}', values: "10x90" }
    alert_rule_test:
      - { eval_time: 65m, alertname: ClaudeclusterDeploymentSlow, exp_alerts: [] }
      - eval_time: 75m
        alertname: ClaudeclusterDeploymentSlow
        exp_alerts:
          - exp_labels: { severity: warning, service: shop }
            exp_annotations:
              summary: The deployment of shop has been running for more than an hour and may need an operator.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#deployment-slow
  - name: ServiceCrashLoop fires although the instances are healthy between their crashes
    interval: 1m
    input_series:
      - { series: 'claudecluster_service_crash_looping_instances{instance="n1",service="shop"}', values: "0x4 2x5" }
    alert_rule_test:
      - { eval_time: 3m, alertname: ClaudeclusterServiceCrashLoop, exp_alerts: [] }
      - eval_time: 6m
        alertname: ClaudeclusterServiceCrashLoop
        exp_alerts:
          - exp_labels: { severity: warning, service: shop }
            exp_annotations:
              summary: shop keeps crashing on 2 of its hosts.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#service-crash-loop
  - name: ServiceStraggler gives a host 30 minutes to catch up
    interval: 1m
    input_series:
      - { series: 'claudecluster_service_stragglers{instance="n1",service="shop"}', values: "1x60" }
    alert_rule_test:
      - { eval_time: 25m, alertname: ClaudeclusterServiceStraggler, exp_alerts: [] }
      - eval_time: 35m
        alertname: ClaudeclusterServiceStraggler
        exp_alerts:
          - exp_labels: { severity: warning, service: shop }
            exp_annotations:
              summary: shop does not run its current release on 1 of its hosts.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#host-on-another-release-of-a-service
  - name: ProcessDown waits for the end of a deployment, and spares singletons and stopped services
    interval: 1m
    input_series:
      - series: 'claudecluster_service_process_replicas_healthy{instance="n1",service="shop",process="web"}'
        values: "3x20"
      - series: 'claudecluster_service_process_replicas_healthy{instance="n1",service="shop",process="worker"}'
        values: "0x20"
      - series: 'claudecluster_service_process_replicas_healthy{instance="n1",service="shop",process="beat"}'
        values: "0x20"
      - series: 'claudecluster_service_singleton_state{instance="n1",service="shop",process="beat",state="healthy"}'
        values: "0x20"
      - series: 'claudecluster_service_enabled{instance="n1",service="shop"}'
        values: "1x14 0x5"
      - series: 'claudecluster_service_deployment_running{instance="n1",service="shop"}'
        values: "1x5 0x14"
    alert_rule_test:
      - { eval_time: 7m, alertname: ClaudeclusterProcessDown, exp_alerts: [] }
      - { eval_time: 18m, alertname: ClaudeclusterProcessDown, exp_alerts: [] }
      - eval_time: 10m
        alertname: ClaudeclusterProcessDown
        exp_alerts:
          - exp_labels: { severity: critical, service: shop, process: worker }
            exp_annotations:
              summary: The process worker of shop has no healthy replica.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#process-down
  - name: SingletonDown allows five minutes for a move, and spares a stopped service
    interval: 1m
    input_series:
      - series: 'claudecluster_service_singleton_state{instance="n1",service="shop",process="beat",state="healthy"}'
        values: "1x4 0x15"
      - series: 'claudecluster_service_singleton_state{instance="n1",service="shop",process="beat",state="unknown"}'
        values: "0x4 1x15"
      - series: 'claudecluster_service_enabled{instance="n1",service="shop"}'
        values: "1x14 0x5"
    alert_rule_test:
      - { eval_time: 8m, alertname: ClaudeclusterSingletonDown, exp_alerts: [] }
      - { eval_time: 18m, alertname: ClaudeclusterSingletonDown, exp_alerts: [] }
      - eval_time: 12m
        alertname: ClaudeclusterSingletonDown
        exp_alerts:
          - exp_labels: { severity: critical, service: shop, process: beat }
            exp_annotations:
              summary: The singleton beat of shop is not healthy, or its state is unknown.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#singleton-down
  - name: ScheduledRunFailed fires for 15 minutes, also for a new schedule, and not again on the next leader
    interval: 1m
    input_series:
      - series: 'claudecluster_service_schedule_runs{instance="n1",service="shop",schedule="cleanup",result="succeeded"}'
        values: "0+1x60"
      - series: 'claudecluster_service_schedule_runs{instance="n1",service="shop",schedule="cleanup",result="failed"}'
        values: "0x2 1x27 stale"
      - series: 'claudecluster_service_schedule_runs{instance="n2",service="shop",schedule="cleanup",result="failed"}'
        values: "_x30 1x30"
    alert_rule_test:
      - { eval_time: 2m, alertname: ClaudeclusterScheduledRunFailed, exp_alerts: [] }
      - { eval_time: 20m, alertname: ClaudeclusterScheduledRunFailed, exp_alerts: [] }
      - { eval_time: 33m, alertname: ClaudeclusterScheduledRunFailed, exp_alerts: [] }
      - eval_time: 5m
        alertname: ClaudeclusterScheduledRunFailed
        exp_alerts:
          - exp_labels: { severity: warning, service: shop, schedule: cleanup, result: failed }
            exp_annotations:
              summary: The schedule cleanup of shop has a failed run.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#scheduled-run-failed
  - name: ScheduledRunFailed reports the runs that were missed during an hour without a leader
    interval: 1m
    input_series:
      - series: 'claudecluster_service_schedule_runs{instance="n1",service="shop",schedule="cleanup",result="missed"}'
        values: "0x10 stale"
      - series: 'claudecluster_service_schedule_runs{instance="n2",service="shop",schedule="cleanup",result="missed"}'
        values: "_x70 5x30"
    alert_rule_test:
      - { eval_time: 90m, alertname: ClaudeclusterScheduledRunFailed, exp_alerts: [] }
      - eval_time: 72m
        alertname: ClaudeclusterScheduledRunFailed
        exp_alerts:
          - exp_labels: { severity: warning, service: shop, schedule: cleanup, result: missed }
            exp_annotations:
              summary: The schedule cleanup of shop has a missed run.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#scheduled-run-failed
  - name: ScheduleStalled fires after five minutes, also for a due time that stays in the past
    interval: 1m
    input_series:
      - series: 'claudecluster_service_schedule_stalled{instance="n1",service="shop",schedule="cleanup"}'
        values: "0x4 1x10"
      - series: 'claudecluster_service_schedule_next_timestamp_seconds{instance="n1",service="shop",schedule="late"}'
        values: "240x15"
      - series: 'claudecluster_service_schedule_next_timestamp_seconds{instance="n1",service="shop",schedule="often"}'
        values: "0+60x15"
    alert_rule_test:
      - { eval_time: 8m, alertname: ClaudeclusterScheduleStalled, exp_alerts: [] }
      - eval_time: 12m
        alertname: ClaudeclusterScheduleStalled
        exp_alerts:
          - exp_labels: { severity: warning, service: shop, schedule: cleanup }
            exp_annotations:
              summary: The schedule cleanup of shop starts no runs although it is not paused.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#schedule-stalled
          - exp_labels: { severity: warning, service: shop, schedule: late }
            exp_annotations:
              summary: The schedule late of shop starts no runs although it is not paused.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#schedule-stalled
  - name: DomainCertificateExpiring fires ten days before the end
    interval: 1m
    input_series:
      - series: 'claudecluster_service_certificate_expiry_timestamp_seconds{instance="n1",service="shop",domain="shop.example.com"}'
        values: "864600x40"
    alert_rule_test:
      - { eval_time: 20m, alertname: ClaudeclusterDomainCertificateExpiring, exp_alerts: [] }
      - eval_time: 30m
        alertname: ClaudeclusterDomainCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, service: shop, domain: shop.example.com }
            exp_annotations:
              summary: The certificate of shop.example.com has less than 10 days left.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#domain-certificate
  - name: DomainWithoutCertificate gives a first order 15 minutes
    interval: 1m
    input_series:
      - series: 'claudecluster_service_certificate_valid{instance="n1",service="shop",domain="shop.example.com"}'
        values: "0x30"
    alert_rule_test:
      - { eval_time: 10m, alertname: ClaudeclusterDomainWithoutCertificate, exp_alerts: [] }
      - eval_time: 16m
        alertname: ClaudeclusterDomainWithoutCertificate
        exp_alerts:
          - exp_labels: { severity: critical, service: shop, domain: shop.example.com }
            exp_annotations:
              summary: shop.example.com has no valid certificate.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#domain-certificate
  - name: ProxyProblem fires after two minutes
    interval: 1m
    input_series:
      - series: 'claudecluster_service_proxy_problems{instance="n1",service="shop"}'
        values: "0x4 1x10"
    alert_rule_test:
      - { eval_time: 6m, alertname: ClaudeclusterProxyProblem, exp_alerts: [] }
      - eval_time: 8m
        alertname: ClaudeclusterProxyProblem
        exp_alerts:
          - exp_labels: { severity: critical, service: shop }
            exp_annotations:
              summary: A proxy of shop reports a problem.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#proxy-problem
  - name: ServiceErrors adds up hosts and releases, survives a restart, and ignores a quiet service and a small share
    interval: 1m
    input_series:
      - series: 'claudecluster_service_requests_total{instance="n1",service="shop",version="1.8.0",build_hash="8888"}'
        values: "0+100x7 100+100x12"
      - series: 'claudecluster_service_request_failures_total{instance="n1",service="shop",version="1.8.0",build_hash="8888"}'
        values: "0x20"
      - series: 'claudecluster_service_requests_total{instance="w1",service="shop",version="1.9.0",build_hash="9999"}'
        values: "0+100x20"
      - series: 'claudecluster_service_request_failures_total{instance="w1",service="shop",version="1.9.0",build_hash="9999"}'
        values: "0+20x20"
      - series: 'claudecluster_service_requests_total{instance="n1",service="quiet",version="1.8.0",build_hash="8888"}'
        values: "0+2x20"
      - series: 'claudecluster_service_request_failures_total{instance="n1",service="quiet",version="1.8.0",build_hash="8888"}'
        values: "0+1x20"
      - series: 'claudecluster_service_requests_total{instance="n1",service="busy",version="1.8.0",build_hash="8888"}'
        values: "0+1000x20"
      - series: 'claudecluster_service_request_failures_total{instance="n1",service="busy",version="1.8.0",build_hash="8888"}'
        values: "0+40x20"
    alert_rule_test:
      - { eval_time: 5m, alertname: ClaudeclusterServiceErrors, exp_alerts: [] }
      - eval_time: 10m
        alertname: ClaudeclusterServiceErrors
        exp_alerts:
          - exp_labels: { severity: critical, service: shop }
            exp_annotations:
              summary: 10% of the requests to shop fail.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#service-errors
  - name: ServiceSlow fires after 15 minutes, but not for a quiet or a fast service
    interval: 1m
    input_series:
      - series: 'claudecluster_service_response_duration_seconds_bucket{instance="n1",service="shop",version="1.8.0",build_hash="8888",le="2.5"}'
        values: "0+90x30"
      - series: 'claudecluster_service_response_duration_seconds_bucket{instance="n1",service="shop",version="1.8.0",build_hash="8888",le="5"}'
        values: "0+100x30"
      - series: 'claudecluster_service_response_duration_seconds_bucket{instance="n1",service="shop",version="1.8.0",build_hash="8888",le="+Inf"}'
        values: "0+100x30"
      - series: 'claudecluster_service_response_duration_seconds_count{instance="n1",service="shop",version="1.8.0",build_hash="8888"}'
        values: "0+100x30"
      - series: 'claudecluster_service_response_duration_seconds_bucket{instance="n1",service="quiet",version="1.8.0",build_hash="8888",le="2.5"}'
        values: "0+1x30"
      - series: 'claudecluster_service_response_duration_seconds_bucket{instance="n1",service="quiet",version="1.8.0",build_hash="8888",le="5"}'
        values: "0+2x30"
      - series: 'claudecluster_service_response_duration_seconds_bucket{instance="n1",service="quiet",version="1.8.0",build_hash="8888",le="+Inf"}'
        values: "0+2x30"
      - series: 'claudecluster_service_response_duration_seconds_count{instance="n1",service="quiet",version="1.8.0",build_hash="8888"}'
        values: "0+2x30"
      - series: 'claudecluster_service_response_duration_seconds_bucket{instance="n1",service="fast",version="1.8.0",build_hash="8888",le="2.5"}'
        values: "0+98x30"
      - series: 'claudecluster_service_response_duration_seconds_bucket{instance="n1",service="fast",version="1.8.0",build_hash="8888",le="5"}'
        values: "0+100x30"
      - series: 'claudecluster_service_response_duration_seconds_bucket{instance="n1",service="fast",version="1.8.0",build_hash="8888",le="+Inf"}'
        values: "0+100x30"
      - series: 'claudecluster_service_response_duration_seconds_count{instance="n1",service="fast",version="1.8.0",build_hash="8888"}'
        values: "0+100x30"
    alert_rule_test:
      - { eval_time: 14m, alertname: ClaudeclusterServiceSlow, exp_alerts: [] }
      - eval_time: 20m
        alertname: ClaudeclusterServiceSlow
        exp_alerts:
          - exp_labels: { severity: warning, service: shop }
            exp_annotations:
              summary: More than 5% of the responses of shop take longer than 2.5 seconds.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#service-slow
  - name: MaintenanceLong fires after an hour, also across a change of the leader
    interval: 1m
    input_series:
      - series: 'claudecluster_service_maintenance{instance="n1",service="shop"}'
        values: "1x30 stale"
      - series: 'claudecluster_service_maintenance{instance="n2",service="shop"}'
        values: "_x30 1x40"
      - series: 'claudecluster_service_maintenance{instance="n2",service="blog"}'
        values: "0x70"
    alert_rule_test:
      - { eval_time: 59m, alertname: ClaudeclusterMaintenanceLong, exp_alerts: [] }
      - eval_time: 61m
        alertname: ClaudeclusterMaintenanceLong
        exp_alerts:
          - exp_labels: { severity: warning, service: shop }
            exp_annotations:
              summary: shop has been in maintenance for an hour.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#maintenance-still-on
  - name: ServiceQuorumLost fires for a lost quorum and for silent members, but not for an election or a stopped service
    interval: 15s
    input_series:
      - series: 'claudecluster_service_has_quorum{instance="n1",service="kv"}'
        values: "0x20"
      - series: 'claudecluster_service_members_up{instance="n1",service="kv"}'
        values: "1x20"
      - series: 'claudecluster_service_enabled{instance="n1",service="kv"}'
        values: "1x20"
      - series: 'claudecluster_service_members_up{instance="n1",service="silent"}'
        values: "0x20"
      - series: 'claudecluster_service_enabled{instance="n1",service="silent"}'
        values: "1x20"
      - series: 'claudecluster_service_has_quorum{instance="n1",service="electing"}'
        values: "1x5 0 0 0 1x10"
      - series: 'claudecluster_service_enabled{instance="n1",service="electing"}'
        values: "1x20"
      - series: 'claudecluster_service_has_quorum{instance="n1",service="stopped"}'
        values: "0x20"
      - series: 'claudecluster_service_enabled{instance="n1",service="stopped"}'
        values: "0x20"
    alert_rule_test:
      - eval_time: 2m
        alertname: ClaudeclusterServiceQuorumLost
        exp_alerts:
          - exp_labels: { severity: critical, service: kv }
            exp_annotations:
              summary: kv has lost its quorum, or none of its members is known to be up.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#quorum-of-a-service
          - exp_labels: { severity: critical, service: silent }
            exp_annotations:
              summary: silent has lost its quorum, or none of its members is known to be up.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#quorum-of-a-service
  - name: ServiceMemberMissing fires after ten minutes, but not during a deployment
    interval: 1m
    input_series:
      - series: 'claudecluster_service_members{instance="n1",service="kv"}'
        values: "3x12"
      - series: 'claudecluster_service_members_up{instance="n1",service="kv"}'
        values: "2x12"
      - series: 'claudecluster_service_enabled{instance="n1",service="kv"}'
        values: "1x12"
      - series: 'claudecluster_service_deployment_running{instance="n1",service="kv"}'
        values: "0x12"
      - series: 'claudecluster_service_members{instance="n1",service="deploying"}'
        values: "3x12"
      - series: 'claudecluster_service_members_up{instance="n1",service="deploying"}'
        values: "2x12"
      - series: 'claudecluster_service_enabled{instance="n1",service="deploying"}'
        values: "1x12"
      - series: 'claudecluster_service_deployment_running{instance="n1",service="deploying"}'
        values: "1x12"
      - series: 'claudecluster_service_members{instance="n1",service="complete"}'
        values: "3x12"
      - series: 'claudecluster_service_members_up{instance="n1",service="complete"}'
        values: "3x12"
      - series: 'claudecluster_service_enabled{instance="n1",service="complete"}'
        values: "1x12"
      - series: 'claudecluster_service_deployment_running{instance="n1",service="complete"}'
        values: "0x12"
    alert_rule_test:
      - { eval_time: 9m, alertname: ClaudeclusterServiceMemberMissing, exp_alerts: [] }
      - eval_time: 11m
        alertname: ClaudeclusterServiceMemberMissing
        exp_alerts:
          - exp_labels: { severity: warning, service: kv }
            exp_annotations:
              summary: A member of kv is down, is not caught up, or gives no answer.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#quorum-of-a-service
  - name: SnapshotLate fires after 15 minutes, and ends with the next success
    interval: 1m
    input_series:
      - series: 'claudecluster_service_snapshot_late_hosts{instance="n1",service="shop",task="save"}'
        values: "1x17 0x3"
      - series: 'claudecluster_service_snapshot_late_hosts{instance="n1",service="shop",task="test"}'
        values: "0x21"
    alert_rule_test:
      - { eval_time: 14m, alertname: ClaudeclusterSnapshotLate, exp_alerts: [] }
      - eval_time: 16m
        alertname: ClaudeclusterSnapshotLate
        exp_alerts:
          - exp_labels: { severity: warning, service: shop, task: save }
            exp_annotations:
              summary: The snapshots of shop are late (save).
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#snapshot-late-or-failed
      - { eval_time: 20m, alertname: ClaudeclusterSnapshotLate, exp_alerts: [] }
  - name: Condition fires for a low disk, and not for what has its own alert
    interval: 1m
    input_series:
      - series: 'claudecluster_condition{instance="n1",code="node.disk-low",severity="critical",subject="n2"}'
        values: "1x2 stale"
      - series: 'claudecluster_condition{instance="n1",code="node.away",severity="warning",subject="n3"}'
        values: "1x5"
    alert_rule_test:
      - eval_time: 1m
        alertname: ClaudeclusterCondition
        exp_alerts:
          - exp_labels: { severity: critical, code: node.disk-low, subject: n2 }
            exp_annotations:
              summary: n2 has the condition node.disk-low.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#condition
      - { eval_time: 4m, alertname: ClaudeclusterCondition, exp_alerts: [] }
  - name: Condition fires for rounds that are behind
    interval: 1m
    input_series:
      - series: 'claudecluster_condition{instance="n1",code="snapshot.behind",severity="warning",subject="shop"}'
        values: "1x2"
    alert_rule_test:
      - eval_time: 1m
        alertname: ClaudeclusterCondition
        exp_alerts:
          - exp_labels: { severity: warning, code: snapshot.behind, subject: shop }
            exp_annotations:
              summary: shop has the condition snapshot.behind.
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#condition
  - name: SnapshotFailed fires after 15 minutes, and ends with the next success
    interval: 1m
    input_series:
      - series: 'claudecluster_service_snapshot_failed_hosts{instance="n1",service="shop",task="test"}'
        values: "1x17 0x3"
      - series: 'claudecluster_service_snapshot_failed_hosts{instance="n1",service="shop",task="save"}'
        values: "0x21"
    alert_rule_test:
      - { eval_time: 14m, alertname: ClaudeclusterSnapshotFailed, exp_alerts: [] }
      - eval_time: 16m
        alertname: ClaudeclusterSnapshotFailed
        exp_alerts:
          - exp_labels: { severity: warning, service: shop, task: test }
            exp_annotations:
              summary: The snapshots of shop fail (test).
              runbook_url: file:///usr/share/doc/claudecluster/troubleshooting.md#snapshot-late-or-failed
      - { eval_time: 20m, alertname: ClaudeclusterSnapshotFailed, exp_alerts: [] }
