# How to read this: see cluster.yaml.
rule_files: [../rules.yaml]
evaluation_interval: 1m
tests:
  - name: a goal of 2 minutes is missed; 10 minutes are fine without a goal, 16 are not; dead letters may be old
    interval: 1m
    input_series:
      - { series: 'ticketrail_queue_age_slo_seconds{queue="orders"}', values: 120x10 }
      - { series: 'ticketrail_queue_oldest_ready_age_seconds{queue="orders"}', values: 0+60x10 }
      - { series: 'ticketrail_queue_oldest_ready_age_seconds{queue="mail"}', values: 0+60x10 }
      - { series: 'ticketrail_queue_oldest_ready_age_seconds{queue="bills"}', values: 360+60x10 }
      - { series: 'ticketrail_queue_oldest_ready_age_seconds{queue="mail.dlq"}', values: 1e6x10 }
    promql_expr_test:
      - { expr: &firing 'sum without (alertstate, owner, severity) (ALERTS{alertstate="firing"})', eval_time: 3m }
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="TicketrailMessagesLate", queue="orders"}', value: 1 }
      - expr: count(ALERTS{alertstate="firing", queue=~"orders|bills"})
        eval_time: 11m
        exp_samples: [{ value: 2 }]

  - name: messages are ready, but no worker comes; elsewhere one works for an hour, one is quick, and one queue is paused
    interval: 1m
    input_series:
      - { series: 'ticketrail_queue_messages{queue="orders", state="ready"}', values: 0x5 3x20 }
      - { series: 'ticketrail_queue_messages{queue="orders", state="leased"}', values: 0x25 }
      - { series: 'ticketrail_messages_delivered_total{queue="orders"}', values: 0+9x5 45x20 }
      - { series: 'ticketrail_queue_messages{queue="slow", state="ready"}', values: 3x25 }
      - { series: 'ticketrail_queue_messages{queue="slow", state="leased"}', values: 1x25 }
      - { series: 'ticketrail_queue_messages{queue="quick", state="ready"}', values: 3x25 }
      - { series: 'ticketrail_messages_delivered_total{queue="quick"}', values: 0+9x25 }
      - { series: 'ticketrail_queue_messages{queue="paused", state="ready"}', values: 3x25 }
      - { series: 'ticketrail_queue_paused{queue="paused"}', values: 1x25 }
    promql_expr_test:
      - { expr: *firing, eval_time: 10m }
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="TicketrailNobodyReceives", queue="orders"}', value: 1 }

  - name: producers are refused at b, as the queue is full; other refusals are no concern
    interval: 1m
    input_series:
      - { series: 'ticketrail_refusals_total{instance="a", queue="orders", reason="QUEUE_FULL"}', values: 4x10 }
      - { series: 'ticketrail_refusals_total{instance="b", queue="orders", reason="QUEUE_FULL"}', values: 7x3 8+5x6 }
      - { series: 'ticketrail_refusals_total{instance="b", queue="mail", reason="LEASE_LOST"}', values: 0+5x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m }
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="TicketrailQueueFull", queue="orders"}', value: 1 }] }

  - name: a dead letter comes, and goes again when it is redriven
    interval: 1m
    input_series:
      - { series: 'ticketrail_queue_messages{queue="orders.dlq", state="ready"}', values: 0 1x4 0x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TicketrailDeadLetters", queue="orders.dlq"}', value: 1 }
      - { expr: ALERTS, eval_time: 6m }

  - name: one customer has ordered 150 times; elsewhere there are as many groups as messages that wait, and few wait
    interval: 1m
    input_series:
      - { series: 'ticketrail_queue_messages{queue="orders", state="ready"}', values: 0x25 }
      - { series: 'ticketrail_queue_messages{queue="orders", state="blocked"}', values: 149-1x25 }
      - { series: 'ticketrail_queue_messages{queue="bills", state="ready"}', values: 150x25 }
      - { series: 'ticketrail_queue_messages{queue="bills", state="blocked"}', values: 150x25 }
      - { series: 'ticketrail_queue_messages{queue="mail", state="ready"}', values: 0x25 }
      - { series: 'ticketrail_queue_messages{queue="mail", state="blocked"}', values: 9x25 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="TicketrailHotGroup", alertstate="firing"})', eval_time: 14m }
      - expr: sum without (alertstate, owner, severity) (ALERTS{alertname="TicketrailHotGroup", alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="TicketrailHotGroup", queue="orders"}', value: 1 }

  - name: two groups wait behind dead letters
    interval: 1m
    input_series:
      - { series: 'ticketrail_queue_groups_blocked{queue="orders"}', values: 2x10 }
      - { series: 'ticketrail_queue_groups_blocked{queue="mail"}', values: 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m }
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="TicketrailGroupsBlocked", queue="orders"}', value: 1 }

  - name: the payment gateway stays away, and the courier service is back after three minutes
    interval: 1m
    input_series:
      - { series: 'ticketrail_dependency_open{dependency="payment-gateway"}', values: 1x12 }
      - { series: 'ticketrail_dependency_open{dependency="couriers"}', values: 1x2 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m }
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="TicketrailDependencyDown", dependency="payment-gateway"}', value: 1 }

  - name: retention overtakes a cursor; a topic whose count stands still is quiet
    interval: 1m
    input_series:
      - { series: 'ticketrail_topic_missed_events_total{topic="order-events"}', values: 0x5 40x80 }
      - { series: 'ticketrail_topic_missed_events_total{topic="prices"}', values: 7x85 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m }
      - { expr: *firing, eval_time: 8m, exp_samples: [{ labels: '{alertname="TicketrailEventsMissed", topic="order-events"}', value: 1 }] }
      - { expr: *firing, eval_time: 80m }

  - name: a run is missed while there is no leader, and the next leader tells of it; an old miss does not count
    interval: 1m
    input_series:
      - { series: 'ticketrail_schedule_runs_total{instance="a", schedule="report", result="missed"}', values: 3x4 stale }
      - { series: 'ticketrail_schedule_runs_total{instance="b", schedule="report", result="missed"}', values: _x8 4x80 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m }
      - { expr: *firing, eval_time: 10m, exp_samples: [{ labels: '{alertname="TicketrailScheduleMissed", schedule="report"}', value: 1 }] }
      - { expr: *firing, eval_time: 80m }
