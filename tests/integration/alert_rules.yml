# The cases for `promtool test rules`. Each has one sample per minute, and lists all alerts that are firing at some times, so it also
# shows that no other alert fires. `0+60x9` is ten samples that begin at 0 and grow by 60, and `_x9` is nine missing ones.
rule_files: [../../packaging/dozor-alerts.yml]
evaluation_interval: 1m

tests:
  - name: a healthy service raises no alert, with its ordinary failures, a restart and a rush
    interval: 1m
    input_series:
      - { series: 'up{job="shop", instance="a"}', values: 1x19 0 1x19 }
      - { series: 'up{job="other", instance="x"}', values: 0x40 }
      - { series: 'process_open_fds{job="other", instance="x"}', values: 99x40 }
      - { series: 'process_max_fds{job="other", instance="x"}', values: 100x40 }
      - { series: 'dozor_build_info{job="shop", instance="a"}', values: 1x19 stale 1x19 }
      - { series: 'dozor_problems{job="shop", instance="b", code="nodes_missing", severity="degraded"}', values: 0x19 1 1 0x18 }
      - { series: 'dozor_problems{job="shop", instance="a", code="no_node_ready", severity="down"}', values: 0x9 1 0x29 }
      - { series: 'dozor_problems{job="shop", instance="a", code="alarms_failing", severity="degraded"}', values: 0x9 1 2 1 0x27 }
      - { series: 'dozor_problems{job="shop", instance="a", code="workflows_failed", severity="info"}', values: 1x40 }
      - { series: 'dozor_http_requests_total{job="shop", instance="a", route="GET /", status="2xx"}', values: 0+600x24 20400+6000x15 }
      - { series: 'dozor_http_requests_total{job="shop", instance="a", route="GET /", status="5xx"}', values: 0+3x40 }
      - { series: 'process_cpu_seconds_total{job="shop", instance="a"}', values: 0+6x24 204+60x15 }
      - { series: 'dozor_http_client_duration_seconds_count{job="shop", host="slow"}', values: 0+60x40 }
      - { series: 'dozor_http_client_duration_seconds_bucket{job="shop", host="slow", le="1"}', values: 0x40 }
      - { series: 'dozor_http_client_duration_seconds_bucket{job="shop", host="slow", le="2.5"}', values: 0+60x40 }
      - { series: 'dozor_http_client_duration_seconds_bucket{job="shop", host="slow", le="+Inf"}', values: 0+60x40 }
      - { series: 'dozor_http_client_failures_total{job="shop", host="slow"}', values: 0+5x40 }
      - { series: 'dozor_sql_slow_statements{job="shop", pool="reports"}', values: 1x40 }
      - { series: 'dozor_pool_queued_calls{job="shop", pool="reports"}', values: 0x40 }
      - { series: 'dozor_sql_duration_seconds_count{job="shop", pool="db"}', values: 0+100x40 }
      - { series: 'dozor_sql_failures_total{job="shop", pool="db", code="sql_error"}', values: 0+50x40 }
    promql_expr_test:
      - { eval_time: 40m, expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', exp_samples: [] }

  - name: a lost node
    interval: 1m
    input_series:
      - { series: 'up{job="shop", instance="a"}', values: 1 1 0x10 }
      - { series: 'dozor_build_info{job="shop", instance="a"}', values: 1 1 stale }
      - { series: 'dozor_problems{job="shop", instance="b", code="node_lost", severity="degraded"}', values: 0 0 1x10 }
    alert_rule_test:
      - eval_time: 10m
        alertname: DozorNodeDown
        exp_alerts:
          - exp_labels: { job: shop, instance: a, severity: critical }
            exp_annotations:
              summary: The node at a does not respond.
              runbook_url: file:///usr/share/doc/dozor/runbooks.md#a-node-is-down
    promql_expr_test:
      - eval_time: 10m
        expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="DozorNodeDown"}', value: 1 }
          - { labels: '{alertname="DozorDegraded"}', value: 1 }

  - name: an outage of the store that two nodes report, and its end
    interval: 1m
    input_series:
      - { series: 'dozor_problems{job="shop", instance="a", code="no_node_ready", severity="down"}', values: 0 0 1x4 0x5 }
      - { series: 'dozor_problems{job="shop", instance="a", code="store_unavailable", severity="degraded"}', values: 0 0 2x4 0x5 }
      - { series: 'dozor_problems{job="shop", instance="b", code="no_node_ready", severity="down"}', values: 0 0 1x4 0x5 }
      - { series: 'dozor_problems{job="shop", instance="b", code="store_unavailable", severity="degraded"}', values: 0 0 2x4 0x5 }
    alert_rule_test:
      - eval_time: 6m
        alertname: DozorDown
        exp_alerts:
          - exp_labels: { job: shop, code: no_node_ready, severity: critical }
            exp_annotations:
              summary: The service is down (no_node_ready). Run dozor status.
              runbook_url: file:///usr/share/doc/dozor/runbooks.md#no_node_ready
      - eval_time: 6m
        alertname: DozorDegraded
        exp_alerts:
          - exp_labels: { job: shop, code: store_unavailable, severity: warning }
            exp_annotations:
              summary: The service is degraded (store_unavailable). Run dozor status.
              runbook_url: file:///usr/share/doc/dozor/runbooks.md#store_unavailable
    promql_expr_test:
      - { eval_time: 10m, expr: *firing, exp_samples: [] }

  - name: a slow payment API, and a mail API that fails
    interval: 1m
    input_series:
      - { series: 'dozor_http_client_duration_seconds_count{job="shop", host="pay"}', values: 0+60x40 }
      - { series: 'dozor_http_client_duration_seconds_bucket{job="shop", host="pay", le="0.1"}', values: 0+60x25 1500x14 }
      - { series: 'dozor_http_client_duration_seconds_bucket{job="shop", host="pay", le="2.5"}', values: 0+60x40 }
      - { series: 'dozor_http_client_duration_seconds_bucket{job="shop", host="pay", le="+Inf"}', values: 0+60x40 }
      - { series: 'dozor_http_client_duration_seconds_count{job="shop", host="mail"}', values: 0+60x40 }
      - { series: 'dozor_http_client_failures_total{job="shop", host="mail"}', values: 0x25 30+30x14 }
      - { series: 'dozor_http_client_duration_seconds_count{job="shop", host="(public_only)"}', values: 0+60x40 }
      - { series: 'dozor_http_client_failures_total{job="shop", host="(public_only)"}', values: 0+60x40 }
    promql_expr_test:
      - { eval_time: 25m, expr: *firing, exp_samples: [] }
      - { eval_time: 36m, expr: *firing, exp_samples: [{ labels: '{alertname="DozorRemoteServiceSlow"}', value: 2 }] }

  - name: one slow entity, with 2 % of the operations, doubles the p99
    interval: 1m
    input_series:
      - { series: 'dozor_operation_duration_seconds_count{job="shop", supervisor="events"}', values: 0+1000x40 }
      - { series: 'dozor_operation_duration_seconds_bucket{job="shop", supervisor="events", le="0.01"}', values: 0+900x40 }
      - { series: 'dozor_operation_duration_seconds_bucket{job="shop", supervisor="events", le="0.025"}', values: 0+1000x25 25980+980x14 }
      - { series: 'dozor_operation_duration_seconds_bucket{job="shop", supervisor="events", le="0.05"}', values: 0+1000x25 25990+990x14 }
      - { series: 'dozor_operation_duration_seconds_bucket{job="shop", supervisor="events", le="0.1"}', values: 0+1000x40 }
      - { series: 'dozor_operation_duration_seconds_bucket{job="shop", supervisor="events", le="+Inf"}', values: 0+1000x40 }
      - { series: 'dozor_operation_wait_duration_seconds_bucket{job="shop", supervisor="events", le="0.001"}', values: 0+1000x40 }
      - { series: 'dozor_operation_wait_duration_seconds_bucket{job="shop", supervisor="events", le="+Inf"}', values: 0+1000x40 }
    promql_expr_test:
      - { eval_time: 25m, expr: *firing, exp_samples: [] }
      - { eval_time: 40m, expr: *firing, exp_samples: [{ labels: '{alertname="DozorOperationsSlow"}', value: 1 }] }

  - name: a locked table, whose callers wait in one pool and give up in another
    interval: 1m
    input_series:
      - { series: 'dozor_pool_queued_calls{job="shop", pool="db"}', values: 0 0 8x5 }
      - { series: 'dozor_sql_slow_statements{job="shop", pool="db"}', values: 0 0 2x5 }
      - { series: 'dozor_sql_duration_seconds_count{job="shop", pool="audit"}', values: 0+20x7 }
      - { series: 'dozor_sql_failures_total{job="shop", pool="audit", code="cancelled"}', values: _ _ 20+20x5 }
    promql_expr_test:
      - { eval_time: 5m, expr: *firing, exp_samples: [{ labels: '{alertname="DozorSqlStalled"}', value: 2 }] }

  - name: a handler that burns CPU, without more traffic
    interval: 1m
    input_series:
      - { series: 'dozor_build_info{job="shop", instance="a"}', values: 1x40 }
      - { series: 'dozor_http_requests_total{job="shop", instance="a", status="2xx"}', values: 0+600x40 }
      - { series: 'process_cpu_seconds_total{job="shop", instance="a"}', values: 0+6x25 190+40x14 }
    promql_expr_test:
      - { eval_time: 25m, expr: *firing, exp_samples: [] }
      - { eval_time: 36m, expr: *firing, exp_samples: [{ labels: '{alertname="DozorCpuHigh"}', value: 1 }] }

  - name: crashes that fail their requests and end their supervisor
    interval: 1m
    input_series:
      - { series: 'dozor_problems{job="shop", instance="a", code="work_failing", severity="degraded"}', values: 0x11 1x8 0x9 }
      - { series: 'dozor_problems{job="shop", instance="a", code="supervisor_failed", severity="degraded"}', values: 0x11 1x8 0x9 }
      - { series: 'dozor_http_requests_total{job="shop", instance="a", route="GET /", status="2xx"}', values: 0+60x30 }
      - { series: 'dozor_http_requests_total{job="shop", instance="a", route="GET /", status="5xx"}', values: 0x11 30+30x8 270x9 }
    promql_expr_test:
      - eval_time: 19m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="DozorDegraded"}', value: 2 }
          - { labels: '{alertname="DozorRequestsFailing"}', value: 1 }
      - { eval_time: 30m, expr: *firing, exp_samples: [] }

  - name: too many connections on one node, and too many files on another
    interval: 1m
    input_series:
      - { series: 'dozor_server_connections{job="shop", instance="a", server="s"}', values: 95x7 }
      - { series: 'dozor_server_max_connections{job="shop", instance="a", server="s"}', values: 100x7 }
      - { series: 'dozor_build_info{job="shop", instance="b"}', values: 1x7 }
      - { series: 'process_open_fds{job="shop", instance="b"}', values: 1000x7 }
      - { series: 'process_max_fds{job="shop", instance="b"}', values: 1024x7 }
    promql_expr_test:
      - { eval_time: 6m, expr: *firing, exp_samples: [{ labels: '{alertname="DozorConnectionsNearLimit"}', value: 2 }] }
