# How to read this: see cluster.yaml.
rule_files: [../rules.yaml]
evaluation_interval: 1m
tests:
  - name: an undo has failed for good, and a person must decide
    interval: 1m
    input_series:
      - { series: 'ticketrail_sagas_stuck{saga="order"}', values: 0 1x5 }
      - { series: 'ticketrail_sagas_stuck{saga="refund"}', values: 0x6 }
    promql_expr_test:
      - { expr: &firing 'sum without (alertstate, owner, severity) (ALERTS{alertstate="firing"})', eval_time: 1m }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="TicketrailSagasStuck", saga="order"}', value: 1 }] }

  - name: an undo keeps failing, while a short outage passes without a ticket
    interval: 1m
    input_series:
      - { series: 'ticketrail_sagas_failing{saga="order"}', values: 0 1x12 }
      - { series: 'ticketrail_sagas_failing{saga="refund"}', values: 40x8 0x4 }
    promql_expr_test:
      - { expr: *firing, eval_time: 10m }
      - { expr: *firing, eval_time: 11m, exp_samples: [{ labels: '{alertname="TicketrailSagasFailing", saga="order"}', value: 1 }] }

  - name: the search for stalled sagas has found one
    interval: 1m
    input_series:
      - { series: 'ticketrail_sagas_stalled{group="1"}', values: 0 1x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="TicketrailSagasStalled"}', value: 1 }] }
