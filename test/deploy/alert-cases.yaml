# For `promtool test rules`. Each alert must fire for the instance "bad", and not for "good".
rule_files: [../../deploy/monitoring/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="dstack-kms",instance="bad"}', values: '0x30' }
      - { series: 'up{job="dstack-kms",instance="good"}', values: '1x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackDown",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_ready{job="good",instance="a"}', values: '1x30' }
      - { series: 'dstack_kms_ready{job="good",instance="b"}', values: '0x30' }
      - { series: 'dstack_kms_ready{job="sick"}', values: '0x30' }
      - { series: 'dstack_kms_ready{job="gone"}', values: '1x10 stale' }
      - { series: 'up{job="dstack-kms"}', values: '0x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsUnavailable",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="sick",severity="critical"}', value: 1 }
          - { labels: '{job="gone",severity="critical"}', value: 1 }
          - { labels: '{job="dstack-kms",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_readiness_check{job="dstack-kms",instance="bad",check="policy",status="failed"}', values: '1x30' }
      - { series: 'dstack_kms_readiness_check{job="dstack-kms",instance="good",check="policy",status="failed"}', values: '0x27 1x2' }
      - { series: 'dstack_kms_readiness_check{job="dstack-kms",instance="bad",check="in service",status="failed"}', values: '1x30' }
      - { series: 'dstack_kms_readiness_check{job="dstack-kms",instance="good",check="in service",status="failed"}', values: '1x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsNotReady",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",check="policy",status="failed",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_readiness_check{job="dstack-kms",instance="bad",check="clock",status="warning"}', values: '1x30' }
      - { series: 'dstack_kms_readiness_check{job="dstack-kms",instance="good",check="clock",status="warning"}', values: '0x20 1x9' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsDegraded",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",check="clock",status="warning",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_calls_total{job="dstack-kms",instance="bad",method="a",code="NOT_READY"}', values: '0+10x30' }
      - { series: 'dstack_calls_total{job="dstack-kms",instance="good",method="a",code="NOT_READY"}', values: '0+1x30' }
      - { series: 'dstack_calls_total{job="dstack-kms",instance="bad",method="a",code="UNAUTHORIZED"}', values: '0+60x30' }
      - { series: 'dstack_calls_total{job="dstack-kms",instance="good",method="a",code="UNAUTHORIZED"}', values: '0+60x30' }
      - { series: 'dstack_calls_total{job="dstack-kms",instance="bad",method="plain/ready",code="OK"}', values: '0+999x30' }
      - { series: 'dstack_calls_total{job="dstack-kms",instance="good",method="plain/ready",code="OK"}', values: '5x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackCallsFailing",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_call_duration_seconds_bucket{job="dstack-kms",instance="bad",method="dstack.kms.v1.KMS/GetKey",le="2.5"}', values: '0+50x30' }
      - { series: 'dstack_call_duration_seconds_bucket{job="dstack-kms",instance="good",method="dstack.kms.v1.KMS/GetKey",le="2.5"}', values: '0+60x30' }
      - { series: 'dstack_call_duration_seconds_bucket{job="dstack-kms",instance="bad",method="dstack.kms.v1.KMS/GetKey",le="5"}', values: '0+60x30' }
      - { series: 'dstack_call_duration_seconds_bucket{job="dstack-kms",instance="good",method="dstack.kms.v1.KMS/GetKey",le="5"}', values: '0+60x30' }
      - { series: 'dstack_call_duration_seconds_bucket{job="dstack-kms",instance="bad",method="dstack.kms.v1.KMS/GetKey",le="+Inf"}', values: '0+60x30' }
      - { series: 'dstack_call_duration_seconds_bucket{job="dstack-kms",instance="good",method="dstack.kms.v1.KMS/GetKey",le="+Inf"}', values: '0+60x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsSlow",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_listener_limit_hits_total{job="dstack-kms",instance="bad"}', values: '0+60x30' }
      - { series: 'dstack_listener_limit_hits_total{job="dstack-kms",instance="good"}', values: '0x27 9x2' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackLimitReached",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_policy_unusable_seconds{job="dstack-kms",instance="bad"}', values: '0+60x30' }
      - { series: 'dstack_kms_policy_unusable_seconds{job="dstack-kms",instance="good"}', values: '5x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsPolicyFileUnusable",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_releases_total{job="dstack-kms",instance="bad",method="GetKmsKey"}', values: '0x25 1x4' }
      - { series: 'dstack_kms_releases_total{job="dstack-kms",instance="good",method="GetKmsKey"}', values: '1x25 0x4' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsRootKeysReleased",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",method="GetKmsKey",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_audit_writable{job="dstack-kms",instance="bad"}', values: '0x30' }
      - { series: 'dstack_kms_audit_writable{job="dstack-kms",instance="good"}', values: '1x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsAuditUnwritable",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_audit_next_allocated{job="dstack-kms",instance="bad"}', values: '0x30' }
      - { series: 'dstack_kms_audit_next_allocated{job="dstack-kms",instance="good"}', values: '1x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsAuditDiskFull",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_audit_disk_free_bytes{job="dstack-kms",instance="low"}', values: '1000000x420' }
      - { series: 'dstack_kms_audit_disk_free_bytes{job="dstack-kms",instance="fast"}', values: '2000000000-1000000x420' }
      - { series: 'dstack_kms_audit_disk_free_bytes{job="dstack-kms",instance="good"}', values: '2000000000-1000x420' }
      - { series: 'dstack_kms_audit_disk_left_seconds{job="dstack-kms",instance="soon"}', values: '1728000x420' }
      - { series: 'dstack_kms_audit_disk_left_seconds{job="dstack-kms",instance="good"}', values: '1814400x420' }
      - { series: 'dstack_kms_audit_disk_lacking_bytes{job="dstack-kms",instance="small"}', values: '1x420' }
      - { series: 'dstack_kms_audit_disk_lacking_bytes{job="dstack-kms",instance="good"}', values: '0x420' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsAuditDiskFilling",alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - { labels: '{job="dstack-kms",instance="low",severity="warning"}', value: 1 }
          - { labels: '{job="dstack-kms",instance="fast",severity="warning"}', value: 1 }
          - { labels: '{job="dstack-kms",instance="soon",severity="warning"}', value: 1 }
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsAuditDiskTooSmall",alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - { labels: '{job="dstack-kms",instance="small",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_collateral_next_update_seconds{job="dstack-kms",instance="bad"}', values: '82800x30' }
      - { series: 'dstack_collateral_next_update_seconds{job="dstack-kms",instance="good"}', values: '2000000x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackCollateralEnding",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_peer_audit_logs_broken{job="dstack-kms",instance="bad"}', values: '1x30' }
      - { series: 'dstack_kms_peer_audit_logs_broken{job="dstack-kms",instance="good"}', values: '0x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsPeerAuditLogBroken",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_peer_differences{job="dstack-kms",peer="bad"}', values: '1x30' }
      - { series: 'dstack_kms_peer_differences{job="dstack-kms",peer="good"}', values: '0x25 1x4' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsReplicasDiffer",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",peer="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_roots_backed_up{job="dstack-kms",instance="bad"}', values: '0x30' }
      - { series: 'dstack_kms_roots_backed_up{job="dstack-kms",instance="good"}', values: '1x25 0x4' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsBackupMissing",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_root_epoch{job="bad",instance="a"}', values: '1x30' }
      - { series: 'dstack_kms_root_epoch{job="bad",instance="b"}', values: '0x30' }
      - { series: 'dstack_kms_root_epoch{job="good",instance="a"}', values: '1x27 2x2' }
      - { series: 'dstack_kms_root_epoch{job="good",instance="b"}', values: '1x30' }
      - { series: 'dstack_kms_root_epoch{job="twice",namespace="good",instance="a"}', values: '3x30' }
      - { series: 'dstack_kms_root_epoch{job="twice",namespace="bad",instance="b"}', values: '0x30' }
      - { series: 'dstack_kms_root_epoch{job="twice",namespace="bad",instance="c"}', values: '1x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsRootEpochsDiffer",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="bad",severity="critical"}', value: 1 }
          - { labels: '{job="twice",namespace="bad",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_tcb_hosts{job="dstack-kms",instance="bad",state="grace"}', values: '1x30' }
      - { series: 'dstack_kms_tcb_hosts{job="dstack-kms",instance="good",state="grace"}', values: '0x30' }
      - { series: 'dstack_kms_tcb_hosts{job="dstack-kms",instance="bad",state="current"}', values: '5x30' }
      - { series: 'dstack_kms_tcb_hosts{job="dstack-kms",instance="good",state="current"}', values: '5x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsTcbUpdateNeeded",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",state="grace",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_chain_requests_total{job="dstack-kms",instance="bad"}', values: '0+28x60' }
      - { series: 'dstack_kms_chain_failures_total{job="dstack-kms",instance="bad"}', values: '0+6x60' }
      - { series: 'dstack_kms_chain_requests_total{job="dstack-kms",instance="good"}', values: '0+16x60' }
      - { series: 'dstack_kms_chain_failures_total{job="dstack-kms",instance="good"}', values: '0+1x60' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsChainEndpointFailing",alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_chain_dissents_total{job="dstack-kms",instance="bad"}', values: '0+1x60' }
      - { series: 'dstack_kms_chain_dissents_total{job="dstack-kms",instance="good"}', values: '0x55 1x5' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsChainEndpointDissents",alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_kms_chain_requests_total{job="dstack-kms",instance="bad"}', values: '0+120x60' }
      - { series: 'dstack_kms_chain_requests_total{job="dstack-kms",instance="good"}', values: '0+28x60' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackKmsChainCostly",alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_certificate_end_timestamp_seconds{job="dstack-kms",instance="bad",certificate="rpc"}', values: '1000000x30' }
      - { series: 'dstack_certificate_end_timestamp_seconds{job="dstack-kms",instance="good",certificate="rpc"}', values: '2000000x30' }
      - { series: 'dstack_certificate_end_timestamp_seconds{job="dstack-kms",instance="bad",certificate="svid"}', values: '3600x30' }
      - { series: 'dstack_certificate_end_timestamp_seconds{job="dstack-kms",instance="good",certificate="svid"}', values: '3600x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackCertificateExpiring",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",certificate="rpc",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_end_timestamp_seconds{job="dstack-kms",instance="bad",kind="google-list"}', values: '150000x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-kms",instance="bad",kind="google-list"}', values: '151200x30' }
      - { series: 'dstack_end_timestamp_seconds{job="dstack-kms",instance="good",kind="google-list"}', values: '518400x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-kms",instance="good",kind="google-list"}', values: '151200x30' }
      - { series: 'dstack_end_timestamp_seconds{job="dstack-agent",instance="bad",kind="intel-collateral"}', values: '150000x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-agent",instance="bad",kind="intel-collateral"}', values: '151200x30' }
      - { series: 'dstack_end_timestamp_seconds{job="dstack-agent",instance="bad",kind="app-ca"}', values: '150000x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-agent",instance="bad",kind="app-ca"}', values: '151200x30' }
      - { series: 'dstack_end_timestamp_seconds{job="dstack-agent",instance="bad",kind="svid"}', values: '150000x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-agent",instance="bad",kind="svid"}', values: '151200x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackEndsSoon",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-agent",instance="bad",kind="intel-collateral",severity="warning"}', value: 1 }
          - { labels: '{job="dstack-kms",instance="bad",kind="google-list",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_end_timestamp_seconds{job="dstack-kms",instance="bad",kind="google-list"}', values: '39000x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-kms",instance="bad",kind="google-list"}', values: '151200x30' }
      - { series: 'dstack_end_timestamp_seconds{job="dstack-kms",instance="good",kind="google-list"}', values: '40000x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-kms",instance="good",kind="google-list"}', values: '151200x30' }
      - { series: 'dstack_end_timestamp_seconds{job="dstack-agent",instance="bad",kind="intel-collateral"}', values: '39000x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-agent",instance="bad",kind="intel-collateral"}', values: '151200x30' }
      - { series: 'dstack_end_timestamp_seconds{job="dstack-agent",instance="bad",kind="app-ca"}', values: '39000x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-agent",instance="bad",kind="app-ca"}', values: '151200x30' }
      - { series: 'dstack_end_timestamp_seconds{job="dstack-agent",instance="bad",kind="svid"}', values: '39000x30' }
      - { series: 'dstack_end_lead_seconds{job="dstack-agent",instance="bad",kind="svid"}', values: '151200x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackEndImminent",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-agent",instance="bad",kind="intel-collateral",severity="critical"}', value: 1 }
          - { labels: '{job="dstack-agent",instance="bad",kind="app-ca",severity="critical"}', value: 1 }
          - { labels: '{job="dstack-kms",instance="bad",kind="google-list",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_end_unknown{job="dstack-kms",instance="bad",kind="google-list"}', values: '1x30' }
      - { series: 'dstack_end_unknown{job="dstack-kms",instance="good",kind="google-list"}', values: '0x25 1x4' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackEndUnknown",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",kind="google-list",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_certificate_end_timestamp_seconds{job="dstack-kms",instance="bad",certificate="svid"}', values: '2000x30' }
      - { series: 'dstack_certificate_end_timestamp_seconds{job="dstack-kms",instance="good",certificate="svid"}', values: '600+60x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackSvidExpiring",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",certificate="svid",severity="critical"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_quote_device_failures_total{job="dstack-kms",instance="bad"}', values: '0+60x30' }
      - { series: 'dstack_quote_device_failures_total{job="dstack-kms",instance="good"}', values: '5x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackEvidenceDeviceFailing",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_log_lines_dropped_total{job="dstack-kms",instance="bad"}', values: '0+60x30' }
      - { series: 'dstack_log_lines_dropped_total{job="dstack-kms",instance="good"}', values: '5x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackLogLinesDropped",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_uncaught_errors_total{job="dstack-kms",instance="bad"}', values: '0+60x30' }
      - { series: 'dstack_uncaught_errors_total{job="dstack-kms",instance="good"}', values: '5x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackUncaughtErrors",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{job="dstack-kms",instance="bad",severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'dstack_verifier_verdicts_total{instance="bad",outcome="accepted"}', values: '0+80x30' }
      - { series: 'dstack_verifier_verdicts_total{instance="bad",outcome="undecided",code="COLLATERAL_UNAVAILABLE"}', values: '0+20x30' }
      - { series: 'dstack_verifier_verdicts_total{instance="good",outcome="refused",code="COMPOSE_HASH_MISMATCH"}', values: '0+99x30' }
      - { series: 'dstack_verifier_verdicts_total{instance="good",outcome="undecided",code="COLLATERAL_UNAVAILABLE"}', values: '0+1x30' }
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="DstackVerifierUndecided",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{instance="bad",severity="warning"}', value: 1 }
