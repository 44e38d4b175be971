# How to read this: see cluster.yaml.
rule_files: [../rules.yaml]
evaluation_interval: 1m
tests:
  - name: Ticketrail takes no rows for a while, as both relays say
    interval: 1m
    input_series:
      - { series: 'ticketrail_outbox_lag_seconds{job="shop", instance="a"}', values: 0 0+60x5 0x5 }
      - { series: 'ticketrail_outbox_lag_seconds{job="shop", instance="b"}', values: 0 0+60x5 0x5 }
    promql_expr_test:
      - { expr: &firing 'sum without (alertstate, owner, severity) (ALERTS{alertstate="firing"})', eval_time: 3m }
      - { expr: *firing, eval_time: 4m, exp_samples: [{ labels: '{alertname="TicketrailOutboxLate", job="shop"}', value: 1 }] }
      - { expr: ALERTS, eval_time: 7m }

  - name: at the shop one relay works and one waits; at the bank both wait; in the kitchen both are gone
    interval: 1m
    input_series:
      - { series: 'ticketrail_outbox_shards{job="shop", instance="a"}', values: 1x10 }
      - { series: 'ticketrail_outbox_shards{job="shop", instance="b"}', values: 0x10 }
      - { series: 'ticketrail_outbox_shards{job="bank", instance="a"}', values: 0x10 }
      - { series: 'ticketrail_outbox_shards{job="bank", instance="b"}', values: 0x10 }
      - { series: 'ticketrail_outbox_shards{job="kitchen", instance="a"}', values: 1 stale }
      - { series: 'ticketrail_outbox_shards{job="kitchen", instance="b"}', values: 0 stale }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="TicketrailOutboxStopped", job="bank"}', value: 1 }
          - { labels: '{alertname="TicketrailOutboxStopped", job="kitchen"}', value: 1 }

  - name: a row has too long a tag
    interval: 1m
    input_series:
      - { series: 'ticketrail_outbox_refused_rows{job="shop"}', values: 0 1x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="TicketrailOutboxRefused", job="shop"}', value: 1 }] }
