# `promtool test rules ops/alerts_test.yml`: each alert fires for its cause, and none under calm load.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - { series: 'conclave_ledger_disputed{instance="a"}', values: '0 1x4' }
      - { series: 'conclave_ledger_differs{instance="a"}', values: '0x5' }
      - { series: 'conclave_ledger_disputed{instance="b"}', values: '0 1x4' }
      - { series: 'conclave_ledger_differs{instance="b"}', values: '0 1x4' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveLedgerDisputed", alertstate="firing"}
        eval_time: 30s
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveLedgerDisputed", alertstate="firing", instance="a", severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'conclave_consented_version{instance="a"}', values: '2x1500' }
      - { series: 'conclave_cluster_version{instance="a"}', values: '1x1500' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveSwitchWaits", alertstate="firing"}
        eval_time: 1445m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveSwitchWaits", alertstate="firing", instance="a", severity="info"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'conclave_open_proposals{instance="a"}', values: '1x20' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveProposalOpen", alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveProposalOpen", alertstate="firing", instance="a", severity="info"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'conclave_owner_notices{instance="a"}', values: '0 1x5' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveOwnerNotice", alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveOwnerNotice", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'conclave_learners{instance="a"}', values: '1x70' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveLearnerWaits", alertstate="firing"}
        eval_time: 62m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveLearnerWaits", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'up{job="conclave",instance="a"}', values: '0x20' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveReplicaDown", alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveReplicaDown", alertstate="firing", job="conclave", instance="a", severity="critical"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_voters_available{instance="a"}', values: '4x4 2x8' }
      - { series: 'conclave_quorum{instance="a"}', values: '3x20' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveQuorumLost", alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveQuorumLost", alertstate="firing", instance="a", severity="critical"}', value: 1 }
  # a: three of four; b: a restart; c: six of seven; d: a single replica; e: connected peers that have no journals.
  - interval: 1m
    input_series:
      - { series: 'conclave_voters{instance="a"}', values: '4x20' }
      - { series: 'conclave_quorum{instance="a"}', values: '3x20' }
      - { series: 'conclave_voters_available{instance="a"}', values: '3x20' }
      - { series: 'conclave_voters{instance="b"}', values: '4x20' }
      - { series: 'conclave_quorum{instance="b"}', values: '3x20' }
      - { series: 'conclave_voters_available{instance="b"}', values: '4x17 3x2' }
      - { series: 'conclave_voters{instance="c"}', values: '7x20' }
      - { series: 'conclave_quorum{instance="c"}', values: '5x20' }
      - { series: 'conclave_voters_available{instance="c"}', values: '6x20' }
      - { series: 'conclave_voters{instance="d"}', values: '1x20' }
      - { series: 'conclave_quorum{instance="d"}', values: '1x20' }
      - { series: 'conclave_voters_available{instance="d"}', values: '1x20' }
      - { series: 'conclave_peers_up{instance="e"}', values: '3x20' }
      - { series: 'up{job="conclave",instance="a"}', values: '1x20' }
      - { series: 'conclave_quorum{instance="e"}', values: '3x20' }
      - { series: 'conclave_voters_available{instance="e"}', values: '2x20' }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveNoFaultTolerated", alertstate="firing", instance="a", severity="critical"}', value: 1 }
          - { labels: 'ALERTS{alertname="ConclaveVoterMissing", alertstate="firing", instance="c", severity="warning"}', value: 1 }
          - { labels: 'ALERTS{alertname="ConclaveQuorumLost", alertstate="firing", instance="e", severity="critical"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_pending_requests{instance="a"}', values: '5x40' }
      - { series: 'conclave_blocks_total{instance="a"}', values: '0+10x4 50x30' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveNoProgress", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveNoProgress", alertstate="firing", instance="a", severity="critical"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_stalled_seconds{instance="a"}', values: '0+15x10' }
      - { series: 'conclave_stalled_seconds{instance="b"}', values: '0 15 30 0 15 30 0 15 30 0 15' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveStalled", alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveStalled", alertstate="firing", instance="a", severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'conclave_timeout_factor{instance="a"}', values: '4x30' }
      - { series: 'conclave_timeout_factor{instance="b"}', values: '1x20 4 4 2 1x7' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveTimeoutTooShort", alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveTimeoutTooShort", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  # Prometheus scrapes once in a minute unless it is told otherwise.
  - interval: 1m
    input_series:
      - { series: 'conclave_pending_requests{instance="a"}', values: '5x12' }
      - { series: 'conclave_blocks_total{instance="a"}', values: '0+10x2 20x10' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveNoProgress", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveNoProgress", alertstate="firing", instance="a", severity="critical"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_ready{instance="a"}', values: '0x40' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveNotReady", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveNotReady", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_view_changes_total{instance="a"}', values: '0+1x60' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveFrequentViewChanges", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveFrequentViewChanges", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_journal_write_seconds_bucket{instance="a",le="0.1"}', values: '0x60' }
      - { series: 'conclave_journal_write_seconds_bucket{instance="a",le="0.2"}', values: '0+10x60' }
      - { series: 'conclave_journal_write_seconds_bucket{instance="a",le="+Inf"}', values: '0+10x60' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveSlowSync", alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveSlowSync", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_disk_free_bytes{instance="a"}', values: '1000000000x60' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveDiskLow", alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveDiskLow", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'conclave_disk_free_bytes{instance="a"}', values: '90000000000-60000000x480' }
      - { series: 'conclave_disk_free_bytes{instance="b"}', values: '60000000000-60000000x30 58000000000x450' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveDiskFilling", alertstate="firing"}
        eval_time: 435m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveDiskFilling", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_snapshot_lacks_space{instance="a"}', values: '0 1x8' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveSnapshotLacksSpace", alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveSnapshotLacksSpace", alertstate="firing", instance="a", severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'conclave_archive_stopped{instance="a",cause="full"}', values: '1x20' }
      - { series: 'conclave_archive_stopped{instance="b",cause="none"}', values: '0x20' }
      - { series: 'conclave_archive_lag_seconds{instance="a"}', values: '2400+60x20' }
      - { series: 'conclave_archive_lag_seconds{instance="b"}', values: '2400x20' }
      - { series: 'conclave_archive_interval_seconds{instance="a"}', values: '600x20' }
      - { series: 'conclave_archive_interval_seconds{instance="b"}', values: '600x20' }
    promql_expr_test:
      - expr: ALERTS{alertname=~"ConclaveArchive.*", alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveArchiveStopped", alertstate="firing", cause="full", instance="a", severity="critical"}', value: 1 }
          - { labels: 'ALERTS{alertname="ConclaveArchiveBehind", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_peer_clock_ahead_seconds{instance="a",peer="2"}', values: '-3600x20' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveClockApart", alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveClockApart", alertstate="firing", instance="a", peer="2", severity="warning"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_evidence{instance="a"}', values: '0x2 1x8' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveEvidence", alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveEvidence", alertstate="firing", instance="a", severity="critical"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'conclave_ledger_differences_total{instance="a"}', values: '0 1x8' }
    promql_expr_test:
      - expr: ALERTS{alertname="ConclaveLedgerDiffers", alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveLedgerDiffers", alertstate="firing", instance="a", severity="critical"}', value: 1 }
  # An hour of calm load, with one view change.
  - interval: 15s
    input_series:
      - { series: 'up{job="conclave",instance="a"}', values: '1x240' }
      - { series: 'conclave_voters_available{instance="a"}', values: '4x240' }
      - { series: 'conclave_quorum{instance="a"}', values: '3x240' }
      - { series: 'conclave_pending_requests{instance="a"}', values: '4x240' }
      - { series: 'conclave_blocks_total{instance="a"}', values: '0+900x240' }
      - { series: 'conclave_ready{instance="a"}', values: '1x240' }
      - { series: 'conclave_view_changes_total{instance="a"}', values: '0x100 1x140' }
      - { series: 'conclave_journal_write_seconds_bucket{instance="a",le="0.002"}', values: '0+900x240' }
      - { series: 'conclave_journal_write_seconds_bucket{instance="a",le="+Inf"}', values: '0+900x240' }
      - { series: 'conclave_disk_free_bytes{instance="a"}', values: '80000000000-1000000x240' }
      - { series: 'conclave_peer_clock_ahead_seconds{instance="a",peer="2"}', values: '0.003x240' }
      - { series: 'conclave_evidence{instance="a"}', values: '0x240' }
      - { series: 'conclave_ledger_differences_total{instance="a"}', values: '0x240' }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h, exp_samples: [] }
  - name: a Pod that vanishes pages, and one that returns under another address does not
    interval: 1m
    input_series:
      - { series: 'up{job="conclave",instance="a",pod="gone-0"}', values: '1 1 stale' }
      - { series: 'up{job="conclave",instance="b",pod="moved-0"}', values: '1 1 stale' }
      - { series: 'up{job="conclave",instance="c",pod="moved-0"}', values: '_x4 1x10' }
    promql_expr_test:
      - expr: count by (alertname, pod) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{alertname="ConclaveReplicaMissing",pod="gone-0"}', value: 1 }]
