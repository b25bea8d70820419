# Prometheus alerting rules. Add this file to rule_files. The rules assume one scrape job per Tollgate cluster.
groups:
- name: tollgate
  rules:
  - alert: TollgateBudgetLow
    expr: max by (job, budget, bucket) (tollgate_budget_spent{kind="quota"} / tollgate_budget_limit) >= 0.8 < 0.99
    labels: {severity: warning}
    annotations:
      summary: "Budget {{ $labels.budget }} for {{ $labels.bucket }} is {{ $value | humanizePercentage }} spent."
  - alert: TollgateBudgetUsedUp
    expr: max by (job, budget, bucket) (tollgate_budget_spent{kind="quota"} / tollgate_budget_limit) >= 0.99
    labels: {severity: critical}
    annotations:
      summary: "Budget {{ $labels.budget }} for {{ $labels.bucket }} is exhausted."
  - alert: TollgateBudgetWillNotLast
    expr: max by (job, budget, bucket) (tollgate_budget_forecast / tollgate_budget_limit) > 1
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "Budget {{ $labels.budget }} for {{ $labels.bucket }} is forecast to run out before its window ends."
  - alert: TollgateBackendFails
    expr: sum by (job, gen_ai_backend) (rate(gen_ai_server_request_duration_count{error_type!=""}[5m]))
      / sum by (job, gen_ai_backend) (rate(gen_ai_server_request_duration_count[5m])) > 0.2
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "More than 20% of responses from {{ $labels.gen_ai_backend }} are failed or incomplete."
  - alert: TollgateNoLeader
    expr: tollgate_raft_leader == 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.instance }} has no Raft leader with a quorum."
  - alert: TollgateNodeMissing
    expr: max by (job) (tollgate_gossip_missing) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} nodes are unreachable."
  - alert: TollgateJournalFails
    expr: tollgate_journal_fails > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "Journal writes fail on {{ $labels.instance }}. The disk is full or faulty."
  - alert: TollgateConfigProblems
    expr: max by (job) (tollgate_config_problems) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The configuration has errors. Run tollgate status."
  - alert: TollgateLedgerNotClosing
    expr: max by (job) (tollgate_ledger_rows) > 750000 or max by (job) (tollgate_ledger_rows_closing) > 0
    for: 10m
    labels: {severity: critical}
    annotations:
      summary: "Ledger rows are not being written to segments. Check tollgate segment list and the leader's log."
  - alert: TollgateVolumesMissing
    expr: tollgate_ledger_volumes_missing > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} is missing {{ $value }} ledger volumes."
  - alert: TollgateLedgerFilesDamaged
    expr: increase(tollgate_ledger_files_damaged_total[1h]) > 0
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} found damaged ledger files. Check its disk and tollgate segment list."
  - alert: TollgateExportBehind
    expr: tollgate_ledger_volumes_unexported > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} has not exported {{ $value }} ledger volumes."
  - alert: TollgateWebhookFails
    expr: max by (job) (tollgate_budget_warnings_waiting) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} budget alerts are waiting for webhook delivery."
  - alert: TollgateFailOpen
    expr: max by (job) (tollgate_fail_open_seconds_left) > 0
    labels: {severity: warning}
    annotations:
      summary: "Strict budgets may be served without a quorum, and exceeded, for another {{ $value | humanizeDuration }}."
  # Only the leader reports an age, and only once a backup exists. Without one, this fires too.
  - alert: TollgateBackupOverdue
    expr: max by (job) (tollgate_backup_interval_seconds)
      unless min by (job) (tollgate_backup_age_seconds) < 2 * max by (job) (tollgate_backup_interval_seconds)
    for: 1h
    labels: {severity: critical}
    annotations:
      summary: "No scheduled backup is known from the last two intervals. Check the leader's log and its --backup-to."
  - alert: TollgateBackupFails
    expr: sum by (job) (increase(tollgate_backup_failures_total[1h])) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "A scheduled backup or the deletion of expired ones has failed in the last hour. Check the leader's log."
  - alert: TollgateDiskLow
    expr: tollgate_disk_free_bytes < 512 * 1024 * 1024 or predict_linear(tollgate_disk_free_bytes[1h], 4 * 3600) < 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "The data directory of {{ $labels.instance }} has less than 512 MiB free, or will be full within four hours."
  - alert: TollgateDiskAlmostFull
    expr: tollgate_disk_free_bytes < 128 * 1024 * 1024
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "The data directory of {{ $labels.instance }} has {{ $value | humanize1024 }}B free. On a full disk, the node refuses requests."
  - alert: TollgateCertificateRenewalDue
    expr: min by (job, kind, name) (tollgate_certificate_expiry_timestamp_seconds) - time() < 14 * 86400 >= 3 * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: "The {{ $labels.kind }} certificate of {{ $labels.name }} expires in {{ $value | humanizeDuration }}."
  - alert: TollgateCertificateExpiring
    expr: min by (job, kind, name) (tollgate_certificate_expiry_timestamp_seconds) - time() < 3 * 86400
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "The {{ $labels.kind }} certificate of {{ $labels.name }} expires within three days, or has expired."
  - alert: TollgateClockWrong
    expr: abs(tollgate_clock_correction_seconds) > 2
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The clock of {{ $labels.instance }} is wrong by {{ $value | humanizeDuration }}. The node uses the time of the others."
  - alert: TollgateClusterTimeAhead
    expr: min by (job) (tollgate_cluster_time_ahead_seconds) > 60
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "Cluster time is {{ $value | humanizeDuration }} ahead of the nodes' clocks. Run tollgate doctor."
