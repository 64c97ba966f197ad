# Prometheus rules for a service that runs on dozor. List this file under `rule_files`, and give each cluster a `job` of its own.
# runbooks.md, which the package installs in /usr/share/doc/dozor, says what to do about each alert.
groups:
  # "Usual" below is the median of one of these series over the last day.
  - name: dozor-records
    rules:
      - record: supervisor:dozor_operations:rate5m
        expr: sum by (job, supervisor) (rate(dozor_operation_duration_seconds_count[5m]))

      # The time in the handler plus the time in the mailbox. With less than one operation per second, a p99 is only noise.
      - record: supervisor:dozor_operation_seconds:p99_5m
        expr: |
          (
            histogram_quantile(0.99, sum by (job, supervisor, le) (rate(dozor_operation_duration_seconds_bucket[5m])))
            + histogram_quantile(0.99, sum by (job, supervisor, le) (rate(dozor_operation_wait_seconds_bucket[5m])))
          )
          and supervisor:dozor_operations:rate5m >= 1

      # Clients choose the URLs of `public_only` requests, so their failures are not yours.
      - record: host:dozor_http_client_requests:rate5m
        expr: sum by (job, supervisor, host) (rate(dozor_http_client_duration_seconds_count{host!="(public_only)"}[5m]))

      - record: host:dozor_http_client_seconds:p90_5m
        expr: |
          histogram_quantile(0.9, sum by (job, supervisor, host, le) (rate(dozor_http_client_duration_seconds_bucket[5m])))
          and host:dozor_http_client_requests:rate5m >= 0.1

      - record: job:dozor_cpu_cores:rate5m
        expr: sum by (job) (rate(process_cpu_seconds_total[5m]) and on (job, instance) dozor_build_info)

      # The work is the HTTP requests and the operations.
      - record: job:dozor_cpu_seconds_per_work:rate5m
        expr: |
          job:dozor_cpu_cores:rate5m
          / (sum by (job) (rate(dozor_http_requests_total[5m]) or supervisor:dozor_operations:rate5m) > 0)

      # A series begins with its first events, which increase() would miss. So a new series counts with its whole value.
      - record: behavior:dozor_crashes:increase10m
        expr: |
          sum by (job, behavior) (
            ((dozor_crashes_total unless dozor_crashes_total offset 10m) and on (job, instance) up offset 10m == 1)
            or increase(dozor_crashes_total[10m])
          )

      - record: supervisor_outcome:dozor_workflows:increase30m
        expr: |
          sum by (job, supervisor, outcome) (
            ((dozor_workflows_total unless dozor_workflows_total offset 30m) and on (job, instance) up offset 30m == 1)
            or increase(dozor_workflows_total[30m])
          )

  - name: dozor
    rules:
      - alert: DozorNodeDown
        expr: up == 0 and on (job, instance) last_over_time(dozor_build_info[1d])
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The node at {{ $labels.instance }} does not respond.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#a-node-is-down

      - alert: DozorNodesMissing
        expr: max by (job) (dozor_missing_nodes) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The cluster lacks {{ $value }} of its nodes.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#a-node-is-down

      - alert: DozorStoreUnavailable
        expr: |
          count by (job) (
            avg_over_time(dozor_store_available[2m]) < 0.5 or avg_over_time(dozor_store_lease_valid[2m]) < 0.5
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} of the nodes cannot save state."
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#the-store-is-unavailable

      - alert: DozorSupervisorFailed
        expr: sum by (job) (dozor_supervisors_failed) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A root supervisor has given up or was killed, and its children are not running.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#processes-crash

      - alert: DozorProcessesCrashing
        expr: behavior:dozor_crashes:increase10m >= 3
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Processes of the behaviour {{ $labels.behavior }} have crashed {{ $value | printf "%.0f" }} times recently.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#processes-crash

      - alert: DozorMessagesStuck
        expr: max by (job) (dozor_queue_failing_messages > 0 or dozor_queue_oldest_age_seconds > 60)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A durable message keeps failing, or has waited for more than a minute.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#messages-are-stuck

      - alert: DozorWorkStuck
        expr: max by (job) (dozor_failing > 0 or dozor_alarm_overdue_seconds > 60)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A workflow, an alarm or the start of a child keeps failing, or an alarm is overdue.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#workflows-or-alarms-are-stuck

      # A few failures may be part of the business, such as a refused payment.
      - alert: DozorWorkflowsFailed
        expr: |
          (sum without (outcome) (supervisor_outcome:dozor_workflows:increase30m{outcome="failed"}) >= 10)
          > 0.05 * sum without (outcome) (supervisor_outcome:dozor_workflows:increase30m)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | printf "%.0f" }} workflows of {{ $labels.supervisor }} have failed recently.'
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#workflows-have-failed

      - alert: DozorRequestsFailing
        expr: |
          (sum by (job, route) (rate(dozor_http_errors_total{route!="(none)"}[5m])) > 0.02)
          > 0.05 * sum by (job, route) (rate(dozor_http_requests_total[5m]))
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: More than 5 % of the requests for {{ $labels.route }} get a status of 500 or higher.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#requests-fail

      # A histogram's p99 is an estimate, so the factor is a little less than 2.
      - alert: DozorOperationsSlow
        expr: |
          (supervisor:dozor_operation_seconds:p99_5m > 0.025)
          > 1.8 * quantile_over_time(0.5, supervisor:dozor_operation_seconds:p99_5m[1d])
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The p99 of the operations of {{ $labels.supervisor }} is {{ $value | humanizeDuration }}, about twice the usual or more.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#operations-are-slow

      - alert: DozorRemoteServiceSlow
        expr: |
          (host:dozor_http_client_seconds:p90_5m > 0.5)
          > 3 * quantile_over_time(0.5, host:dozor_http_client_seconds:p90_5m[1d])
          or
          (sum by (job, supervisor, host) (rate(dozor_http_client_failures_total[5m])) > 0.02)
          > 0.25 * host:dozor_http_client_requests:rate5m
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: HTTP requests from {{ or $labels.supervisor "a process" }} to {{ $labels.host }} take three times as long as usual, or a quarter of them fail.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#a-remote-service-is-slow

      # One long statement may be a report. An `sql_error` is the server's answer, such as a duplicate key.
      - alert: DozorSqlStalled
        expr: |
          sum by (job, pool) (avg_over_time(dozor_pool_queued_calls[2m])) > 0.5
            and sum by (job, pool) (avg_over_time(dozor_sql_slow_statements[2m])) > 0.5
          or
          (sum by (job, pool) (rate(dozor_sql_failures_total{code!="sql_error"}[2m])) > 0.02)
          > 0.05 * sum by (job, pool) (rate(dozor_sql_duration_seconds_count[2m]))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The statements of the pool {{ $labels.pool }} keep other calls waiting, or get no reply.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#sql-statements-are-stalled

      - alert: DozorCpuHigh
        expr: |
          job:dozor_cpu_cores:rate5m > 0.25
          and job:dozor_cpu_seconds_per_work:rate5m > 2.5 * quantile_over_time(0.5, job:dozor_cpu_seconds_per_work:rate5m[1d])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The nodes use {{ $value | printf "%.1f" }} cores, far more than their traffic usually needs.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#the-cpu-time-has-grown

      - alert: DozorConnectionsNearLimit
        expr: |
          max by (job, instance) (
            dozor_server_connections / dozor_server_max_connections
            or (process_open_fds / process_max_fds and on (job, instance) dozor_build_info)
          ) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The node at {{ $labels.instance }} has used {{ $value | humanizePercentage }} of its connections or open files.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#connections-are-running-out
