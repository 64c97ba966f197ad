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
            + histogram_quantile(0.99, sum by (job, supervisor, le) (rate(dozor_operation_wait_duration_seconds_bucket[5m])))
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

      # Every node reports the problems of the whole cluster.
      - alert: DozorDown
        expr: max by (job, code) (dozor_problems{severity="down"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The service is down ({{ $labels.code }}). Run dozor status.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#{{ $labels.code }}

      - alert: DozorDegraded
        expr: max by (job, code) (dozor_problems{severity="degraded"}) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: The service is degraded ({{ $labels.code }}). Run dozor status.
          runbook_url: file:///usr/share/doc/dozor/runbooks.md#{{ $labels.code }}

      - alert: DozorRequestsFailing
        expr: |
          (sum by (job, route) (rate(dozor_http_requests_total{status="5xx", route!="(none)"}[5m])) > 0.02)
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
