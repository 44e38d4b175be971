# How to read this: see cluster.yaml.
rule_files: [../rules.yaml]
evaluation_interval: 1m
tests:
  - name: the shop's archive falls behind for a while; at the bank, one of two archivers keeps up; the kitchen is idle
    interval: 1m
    input_series:
      - { series: 'ticketrail_archive_lag_seconds{job="shop", instance="a"}', values: 1 1+60x5 1x5 }
      - { series: 'ticketrail_archive_lag_seconds{job="bank", instance="a"}', values: 1+60x12 }
      - { series: 'ticketrail_archive_lag_seconds{job="bank", instance="b"}', values: 1x12 }
      - { series: 'ticketrail_archive_lag_seconds{job="kitchen", instance="a"}', values: 11x12 }
    promql_expr_test:
      - { expr: &firing 'sum without (alertstate, owner, severity) (ALERTS{alertstate="firing"})', eval_time: 3m }
      - { expr: *firing, eval_time: 4m, exp_samples: [{ labels: '{alertname="TicketrailArchiveLate", job="shop"}', value: 1 }] }
      - { expr: ALERTS, eval_time: 7m }

  - name: each problem of an archiver, and one that passes within a minute
    interval: 1m
    input_series:
      - { series: 'ticketrail_archive_problem{job="shop", kind="store"}', values: 0 1x5 }
      - { series: 'ticketrail_archive_problem{job="shop", kind="promoted"}', values: 0x6 }
      - { series: 'ticketrail_archive_problem{job="bank", kind="cluster"}', values: 0 1x5 }
      - { series: 'ticketrail_archive_problem{job="kitchen", kind="promoted"}', values: 0 0 1x4 }
      - { series: 'ticketrail_archive_problem{job="kitchen", kind="store"}', values: 0 1 0x4 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="TicketrailTwoClusters", job="kitchen"}', value: 1 }] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="TicketrailArchiverFails", job="shop", kind="store"}', value: 1 }
          - { labels: '{alertname="TicketrailArchiverFails", job="bank", kind="cluster"}', value: 1 }
          - { labels: '{alertname="TicketrailTwoClusters", job="kitchen"}', value: 1 }

  - name: one Raft group of the shop stays sealed; the bank calls off its switchover
    interval: 1m
    input_series:
      - { series: 'ticketrail_sealed{job="shop", group="1"}', values: 0 1x20 }
      - { series: 'ticketrail_sealed{job="shop", group="2"}', values: 0x21 }
      - { series: 'ticketrail_sealed{job="bank", group="1"}', values: 0 1x9 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 15m }
      - { expr: *firing, eval_time: 16m, exp_samples: [{ labels: '{alertname="TicketrailStillSealed", job="shop"}', value: 1 }] }

  - name: the log was gone before it was archived; at the bank, that happened before the first scrape
    interval: 1m
    input_series:
      - { series: 'ticketrail_archive_gaps_total{job="shop"}', values: 0 0 1x70 }
      - { series: 'ticketrail_archive_gaps_total{job="bank"}', values: _ 1x71 }
      - { series: 'ticketrail_archive_gaps_total{job="kitchen"}', values: 0x72 }
    promql_expr_test:
      - { expr: *firing, eval_time: 0m }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TicketrailArchiveGap", job="shop"}', value: 1 }
          - { labels: '{alertname="TicketrailArchiveGap", job="bank"}', value: 1 }
      - { expr: ALERTS, eval_time: 65m }

  - name: the shop's archiver and standby are gone; the bank still has one of two archivers
    interval: 1m
    input_series:
      - { series: 'ticketrail_archive_lag_seconds{job="shop", instance="a"}', values: 1 stale }
      - { series: 'ticketrail_standby_lag_seconds{job="shop-standby"}', values: 2 stale }
      - { series: 'ticketrail_archive_lag_seconds{job="bank", instance="a"}', values: 1 stale }
      - { series: 'ticketrail_archive_lag_seconds{job="bank", instance="b"}', values: 1x12 }
    promql_expr_test:
      - { expr: *firing, eval_time: 2m }
      - { expr: *firing, eval_time: 3m, exp_samples: [{ labels: '{alertname="TicketrailArchiverGone", job="shop"}', value: 1 }] }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="TicketrailArchiverGone", job="shop"}', value: 1 }
          - { labels: '{alertname="TicketrailStandbyGone", job="shop-standby"}', value: 1 }

  - name: a standby falls behind
    interval: 1m
    input_series:
      - { series: 'ticketrail_standby_lag_seconds{job="shop"}', values: 2+60x15 2 }
      - { series: 'ticketrail_standby_lag_seconds{job="kitchen"}', values: 12x16 }
    promql_expr_test:
      - { expr: *firing, eval_time: 11m }
      - { expr: *firing, eval_time: 12m, exp_samples: [{ labels: '{alertname="TicketrailStandbyLate", job="shop"}', value: 1 }] }
      - { expr: ALERTS, eval_time: 16m }

  - name: each problem of a standby
    interval: 1m
    input_series:
      - { series: 'ticketrail_standby_problem{job="a", kind="store"}', values: 1x5 }
      - { series: 'ticketrail_standby_problem{job="a", kind="gap"}', values: 0x5 }
      - { series: 'ticketrail_standby_problem{job="b", kind="gap"}', values: 1x5 }
      - { series: 'ticketrail_standby_problem{job="c", kind="damaged"}', values: 1x5 }
      - { series: 'ticketrail_standby_problem{job="d", kind="too_old"}', values: 1x5 }
      - { series: 'ticketrail_standby_problem{job="e", kind="other_cluster"}', values: 1x5 }
      - { series: 'ticketrail_standby_problem{job="f", kind="promoted"}', values: 1x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TicketrailStandbyFails", job="a", kind="store"}', value: 1 }
          - { labels: '{alertname="TicketrailStandbyFails", job="b", kind="gap"}', value: 1 }
          - { labels: '{alertname="TicketrailStandbyFails", job="c", kind="damaged"}', value: 1 }
          - { labels: '{alertname="TicketrailStandbyFails", job="d", kind="too_old"}', value: 1 }
          - { labels: '{alertname="TicketrailStandbyFails", job="e", kind="other_cluster"}', value: 1 }
          - { labels: '{alertname="TicketrailStandbyFails", job="f", kind="promoted"}', value: 1 }

  - name: the shop's archive is repaired between two scrapes, the bank's before the first one, and the kitchen's never
    interval: 1m
    input_series:
      - { series: 'ticketrail_archive_damage_total{job="shop"}', values: 0 0 1x70 }
      - { series: 'ticketrail_archive_damage_total{job="bank"}', values: _ 1x71 }
      - { series: 'ticketrail_archive_problem{job="kitchen", kind="damaged"}', values: 0 1x71 }
    promql_expr_test:
      - { expr: *firing, eval_time: 0m }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TicketrailArchiveDamaged", job="shop"}', value: 1 }
          - { labels: '{alertname="TicketrailArchiveDamaged", job="bank"}', value: 1 }
          - { labels: '{alertname="TicketrailArchiveDamaged", job="kitchen"}', value: 1 }
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="TicketrailArchiveDamaged", job="kitchen"}', value: 1 }

  - name: rehearsals that pass, fail, have never passed or still run, and a CronJob that is not ours
    interval: 1m
    input_series:
      - { series: 'ticketrail_rehearsal_success{instance="passes"}', values: 1x6 }
      - { series: 'ticketrail_rehearsal_success{instance="fails"}', values: 0x6 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="passes", cronjob="a-archive-rehearsal"}', values: 2x6 }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="passes", cronjob="a-archive-rehearsal"}', values: 3x6 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="fails", cronjob="a-archive-rehearsal"}', values: 2x6 }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="fails", cronjob="a-archive-rehearsal"}', values: 1x6 }
      - { series: 'kube_cronjob_status_active{namespace="fails", cronjob="a-archive-rehearsal"}', values: 0x6 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="never", cronjob="a-archive-rehearsal"}', values: 2x6 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="runs", cronjob="a-archive-rehearsal"}', values: 2x6 }
      - { series: 'kube_cronjob_status_active{namespace="runs", cronjob="a-archive-rehearsal"}', values: 1x6 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="fails", cronjob="other"}', values: 2x6 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m }
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="TicketrailRehearsalFailed", instance="fails"}', value: 1 }
          - { labels: '{alertname="TicketrailRehearsalFailed", namespace="fails", cronjob="a-archive-rehearsal"}', value: 1 }
          - { labels: '{alertname="TicketrailRehearsalFailed", namespace="never", cronjob="a-archive-rehearsal"}', value: 1 }

  - name: rehearsals that last ran just under 36 hours before the start, one that never ran, and one that is on time
    interval: 1m
    input_series:
      - { series: 'ticketrail_rehearsal_timestamp_seconds{instance="late"}', values: -129500x2 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="late", cronjob="a-archive-rehearsal"}', values: -129500x2 }
      - { series: 'kube_cronjob_created{namespace="never", cronjob="a-archive-rehearsal"}', values: -129500x2 }
      - { series: 'kube_cronjob_created{namespace="on-time", cronjob="a-archive-rehearsal"}', values: -999999x2 }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="on-time", cronjob="a-archive-rehearsal"}', values: 0x2 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TicketrailRehearsalOverdue", instance="late"}', value: 1 }
          - { labels: '{alertname="TicketrailRehearsalOverdue", namespace="late", cronjob="a-archive-rehearsal"}', value: 1 }
          - { labels: '{alertname="TicketrailRehearsalOverdue", namespace="never", cronjob="a-archive-rehearsal"}', value: 1 }
