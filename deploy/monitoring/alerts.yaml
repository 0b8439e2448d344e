# Prometheus alerting rules. Scrape jobs must have "dstack-kms", "dstack-agent", "dstack-policy" or "dstack-verifier" in their names.
# A fleet is the targets that have one job and one namespace, or one job and no namespace.
groups:
  - name: dstack
    rules:
      # Processes that were first scraped in the last 15 minutes, so that all they have counted is news. A Prometheus
      # that was not yet watching the fleet takes only a process that has just started for new.
      - record: dstack:new_process
        expr: |
          (
            last_over_time(process_start_time_seconds{job=~".*dstack.*"}[15m]) > time() - 900
            or last_over_time(process_start_time_seconds{job=~".*dstack.*"}[15m]) and on (namespace, job) up offset 20m
          )
          unless last_over_time(process_start_time_seconds{job=~".*dstack.*"}[15m])
            == last_over_time(process_start_time_seconds{job=~".*dstack.*"}[1d] offset 15m)
      - alert: DstackDown
        expr: up{job=~".*dstack.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Cannot be scraped. A KMS without root keys serves no metrics.
      - alert: DstackKmsUnavailable
        expr: |
          (
            max by (namespace, job) (dstack_kms_ready)
            # Replicas that are down, or no longer discovered, count as not ready.
            or 0 * max by (namespace, job) (up{job=~".*dstack-kms.*"} or last_over_time(dstack_kms_ready[1d]))
          ) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No replica is ready, so no application can boot. Run dstack kms status.
      - alert: DstackKmsNotReady
        expr: dstack_kms_readiness_check{status="failed", check!="in service"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A readiness check fails. Run dstack kms status.
      - alert: DstackKmsDegraded
        expr: dstack_kms_readiness_check{status="warning"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A readiness check warns. Run dstack kms status.
      - alert: DstackCallsFailing
        expr: |
          sum without (method, protocol, code) (rate(dstack_calls_total{code=~"INTERNAL_ERROR|NOT_READY"}[5m]))
          / sum without (method, protocol, code) (rate(dstack_calls_total{method!~"plain/(health|ready|metrics)|grpc[.].*"}[5m])) > 0.05
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: Over 5% of calls fail on the server side. The log has their reasons.
      - alert: DstackKmsSlow
        expr: histogram_quantile(0.9, sum without (method) (rate(dstack_call_duration_seconds_bucket{method=~"dstack.kms.v1.KMS/(GetAppKey|GetKey|SignCert)"}[5m]))) > 2.5
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A tenth of key requests take over 2.5 s. Check the policy service, collateral and the audit disk.
      - alert: DstackLimitReached
        expr: rate(dstack_listener_limit_hits_total[5m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Callers keep reaching a listener limit. Behind a proxy, set trusted_proxies or peer_share.
      - alert: DstackKmsPolicyFileUnusable
        expr: dstack_kms_policy_unusable_seconds > 60
        labels: { severity: critical }
        annotations:
          summary: A policy file is unusable, so it allows nothing. The log of this instance says why.
      # An alert on a single event looks between two scrapes, across a gap in scraping, and before a process's first scrape.
      - alert: DstackKmsRootKeysReleased
        expr: |
          increase(dstack_kms_releases_total{method="GetKmsKey"}[15m]) > 0
          or last_over_time(dstack_kms_releases_total{method="GetKmsKey"}[15m])
            > last_over_time(dstack_kms_releases_total{method="GetKmsKey"}[1d] offset 15m)
          or last_over_time(dstack_kms_releases_total{method="GetKmsKey"}[15m]) > 0 and ignoring (method, platform) dstack:new_process
        labels: { severity: warning }
        annotations:
          summary: Another KMS got the root keys. Unless a replica was joining or fetching a new root, run dstack audit tail.
      - alert: DstackKmsAuditUnwritable
        expr: dstack_kms_audit_writable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The audit log cannot be written, so nothing is released.
      - alert: DstackKmsAuditDiskFull
        expr: dstack_kms_audit_next_allocated == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Releases stop when the current audit file is full. Free disk space.
      - alert: DstackKmsAuditDiskFilling
        expr: |
          dstack_kms_audit_disk_free_bytes < 64 * 1024 * 1024
          or dstack_kms_audit_disk_left_seconds < 21 * 86400
          or (predict_linear(dstack_kms_audit_disk_free_bytes[6h], 4 * 86400) < 0 and dstack_kms_audit_disk_free_bytes offset 6h)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The disk of the audit log is nearly full, or will be within three weeks. Archive files or enlarge it.
      - alert: DstackKmsAuditDiskTooSmall
        expr: dstack_kms_audit_disk_lacking_bytes > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The disk cannot hold the audit log for its retention. Archive files regularly, or enlarge it.
      - alert: DstackCollateralEnding
        expr: dstack_collateral_next_update_seconds < 2 * 86400
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: Collateral ends within two days, and machines of its kind are then refused. Renew collateral_file, or check the PCCS.
      - alert: DstackKmsPeerAuditLogBroken
        expr: dstack_kms_peer_audit_logs_broken > 0
        labels: { severity: critical }
        annotations:
          summary: Another replica has lost audit records, or its whole log. Run dstack audit verify --checkpoint on its log, and then dstack kms acknowledge on this replica.
      - alert: DstackKmsReplicasDiffer
        expr: dstack_kms_peer_differences > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.peer }} has another policy, other settings or other roots, so a revocation may be void. Run dstack kms status.'
      - alert: DstackKmsBackupMissing
        expr: dstack_kms_roots_backed_up == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A root is in no stored backup for the configured holders. Run dstack kms backup.
      - alert: DstackKmsRootEpochsDiffer
        expr: max by (namespace, job) (dstack_kms_root_epoch) != min by (namespace, job) (dstack_kms_root_epoch)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Replicas serve different root epochs, so a key depends on who answers. Run dstack kms epochs on each.
      - alert: DstackKmsTcbUpdateNeeded
        expr: dstack_kms_tcb_hosts{state=~"announced|grace"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Hosts will be refused unless their firmware is updated. An update can lose a replica, so follow docs/guides/host-maintenance.md.
      - alert: DstackKmsChainEndpointFailing
        expr: rate(dstack_kms_chain_failures_total[10m]) / clamp_min(rate(dstack_kms_chain_requests_total[10m]), 0.001) > 0.15
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A chain provider often has no vote, and the quorum hides it. Run dstack kms check for the reason. If it has changed its CA, replace the KMS while a quorum remains.
      - alert: DstackKmsChainEndpointDissents
        expr: increase(dstack_kms_chain_dissents_total[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: A chain provider contradicts the quorum. It has missed a change, follows another fork, or lies.
      - alert: DstackKmsChainCostly
        expr: rate(dstack_kms_chain_requests_total[30m]) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Releases cost a chain provider over 86,400 requests a day. Check its plan, and look for a caller in a loop.
      - alert: DstackCertificateExpiring
        expr: dstack_certificate_end_timestamp_seconds{certificate!="svid"} - time() < 14 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A certificate expires within 14 days. Renew it as docs/guides/renewals.md says. If it renews itself, the log says why that failed.
      # docs/guides/renewals.md has a row for each kind. DstackCertificateExpiring warns of an agent's CA, and
      # DstackSvidExpiring of its SVID, which may last less than the time between two scrapes.
      - alert: DstackEndsSoon
        expr: dstack_end_timestamp_seconds{kind!~"app-ca|svid"} - time() < dstack_end_lead_seconds
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.kind }} {{ $labels.of }} ends soon, and keys depend on it. Renew it as docs/guides/renewals.md says.'
      - alert: DstackEndImminent
        expr: dstack_end_timestamp_seconds{kind!="svid"} - time() < dstack_end_lead_seconds / 4
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.kind }} {{ $labels.of }} is about to end, or has ended. Renew it now, as docs/guides/renewals.md says.'
      - alert: DstackEndUnknown
        expr: dstack_end_unknown == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.kind }} {{ $labels.of }} cannot be read, so it could end without a warning. Run dstack kms status.'
      - alert: DstackSvidExpiring
        expr: |
          dstack_certificate_end_timestamp_seconds{certificate="svid"} - time() < 900
          and changes(dstack_certificate_end_timestamp_seconds[20m]) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The SVID expires within 15 minutes and is not being renewed. Check the KMS and its policy.
      - alert: DstackEvidenceDeviceFailing
        expr: rate(dstack_quote_device_failures_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The evidence device keeps failing. Check the quote service of the host.
      - alert: DstackLogLinesDropped
        expr: |
          increase(dstack_log_lines_dropped_total[15m]) > 0
          or last_over_time(dstack_log_lines_dropped_total[15m])
            > last_over_time(dstack_log_lines_dropped_total[1d] offset 15m)
          or last_over_time(dstack_log_lines_dropped_total[15m]) > 0 and dstack:new_process
        labels: { severity: warning }
        annotations:
          summary: Log lines were lost. Without an audit directory, they may include audit records.
      - alert: DstackUncaughtErrors
        expr: |
          increase(dstack_uncaught_errors_total[15m]) > 0
          or last_over_time(dstack_uncaught_errors_total[15m])
            > last_over_time(dstack_uncaught_errors_total[1d] offset 15m)
          or last_over_time(dstack_uncaught_errors_total[15m]) > 0 and dstack:new_process
        labels: { severity: warning }
        annotations:
          summary: This is a bug. Please report the log line.
      - alert: DstackVerifierUndecided
        expr: |
          sum without (outcome, code) (rate(dstack_verifier_verdicts_total{outcome="undecided"}[10m]))
          / sum without (outcome, code) (rate(dstack_verifier_verdicts_total[10m])) > 0.05
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Over 5% of verdicts are undecided, since collateral or an OS image is unavailable. The log has the reasons.
