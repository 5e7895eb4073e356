# Alerts for Prometheus. Each replica's organization watches its own; scrape all of them if you have access.
# Checked by `promtool test rules ops/alerts_test.yml`.
groups:
  - name: conclave
    rules:
      - alert: ConclaveReplicaDown
        expr: up{job="conclave"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          runbook: docs/operate/incidents.md#a-replica-died
          action: >-
            If the process has ended, the last line of its log says why; start it again, and it catches up by itself. If it
            runs, check that Prometheus can reach its `http_address`.

      - alert: ConclaveReplicaMissing
        # A Pod that is gone or cannot be scheduled is not a target, so it has no `up`. A new Pod has the name of the old one.
        expr: >-
          (group by (job, namespace, pod) (last_over_time(up{job="conclave"}[1d])) unless on (namespace, pod) up{job="conclave"})
          or on (job) absent(up{job="conclave"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus does not find the replica {{ $labels.pod }}"
          runbook: docs/operate/containers.md#kubernetes
          action: >-
            `kubectl describe pod` says why it does not run. Elsewhere, check that the job is named conclave. If you have removed
            the replica, silence this for a day.

      - alert: ConclaveQuorumLost
        expr: conclave_voters_available < conclave_quorum
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches fewer voters than a quorum and cannot decide blocks"
          runbook: docs/operate/incidents.md#when-something-breaks
          action: Run `conclave doctor`, which names the replicas that are missing.

      - alert: ConclaveNoFaultTolerated
        expr: conclave_voters_available == conclave_quorum and conclave_voters_available < conclave_voters
        # A rolling restart passes.
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The cluster of {{ $labels.instance }} stops if one more replica fails"
          runbook: docs/operate/incidents.md#another-organizations-replica-is-down
          action: Run `conclave doctor`, tell the organization that it names, and do not stop your own replica.

      - alert: ConclaveVoterMissing
        expr: conclave_voters_available > conclave_quorum and conclave_voters_available < conclave_voters
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Only {{ $value }} voters are available in the cluster of {{ $labels.instance }}"
          runbook: docs/operate/incidents.md#another-organizations-replica-is-down
          action: Run `conclave doctor`, and tell the organization that it names.

      - alert: ConclaveNoProgress
        expr: min_over_time(conclave_pending_requests[3m]) > 0 and increase(conclave_blocks_total[3m]) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has pending requests but executes none"
          runbook: docs/operate/incidents.md#when-something-breaks
          action: Run `conclave doctor`; look at clocks and at the last suspicion in `/status`.

      - alert: ConclaveStalled
        expr: conclave_stalled_seconds > 90
        labels: { severity: critical }
        annotations:
          summary: "Requests have waited at {{ $labels.instance }} for {{ $value | humanizeDuration }}, and none was executed"
          runbook: docs/operate/incidents.md#a-link-is-too-slow
          action: Run `conclave doctor`, which names a link that is too slow.

      - alert: ConclaveTimeoutTooShort
        expr: avg_over_time(conclave_timeout_factor[30m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "Leaders keep needing more than the view-change timeout, according to {{ $labels.instance }}"
          runbook: docs/operate/incidents.md#a-link-is-too-slow
          action: Run `conclave doctor`. Add bandwidth, write smaller values, or raise `view_change_timeout_ms`.

      - alert: ConclaveNotReady
        expr: conclave_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          runbook: docs/operate/routine.md#health-checks
          action: "`/readyz` of the replica says why."

      - alert: ConclaveFrequentViewChanges
        expr: increase(conclave_view_changes_total[15m]) > 4
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} changed its view or lost a round {{ $value | humanize }} times in 15 minutes"
          runbook: docs/operate/incidents.md#the-primary-changed
          action: >-
            conclave_suspicions_total has the reasons. An overloaded machine or network is the usual cause. With Tendermint,
            a proposer that fails its turns has a lower rate of conclave_blocks_proposed_total than the others.

      - alert: ConclaveSlowSync
        expr: histogram_quantile(0.99, rate(conclave_journal_write_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Synced writes take {{ $value | humanizeDuration }} on the disk of {{ $labels.instance }}"
          runbook: docs/operate/routine.md#move-the-journal
          action: >-
            Every write of the cluster waits for a quorum of disks. Move the journal to a faster disk of its own, with its
            content: "Move the journal" in docs/operate/routine.md has the commands. With an empty disk the replica loses its votes.

      - alert: ConclaveDiskLow
        expr: conclave_disk_free_bytes < 2e9 or conclave_journal_disk_free_bytes < 5e8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize1024 }}B are free on the disk of {{ $labels.instance }}"
          runbook: docs/operate/incidents.md#a-disk-is-full
          action: Free disk space. A replica stops when its disk is full, and continues when it is started again.

      - alert: ConclaveDiskFilling
        # In its first hours a replica's logs and buffers grow to their full size, which says nothing about the next day.
        expr: predict_linear(conclave_disk_free_bytes[6h], 86400) < 0 and conclave_disk_free_bytes offset 6h
        # An import or a compaction takes much space for some minutes.
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          runbook: docs/operate/incidents.md#a-disk-is-full
          action: >-
            Free disk space, or move the data to a larger disk, as "Move the journal" in docs/operate/routine.md says. With an empty disk
            the replica loses its votes.

      - alert: ConclaveSnapshotLacksSpace
        expr: conclave_snapshot_lacks_space > 0
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is too full for a snapshot, so its blocks are no longer pruned"
          runbook: docs/operate/routine.md#prune-old-blocks
          action: Free disk space before the ledger fills the rest. The replica's log says how much the snapshot needs.

      - alert: ConclaveArchiveStopped
        expr: conclave_archive_stopped > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "The archive of {{ $labels.instance }} has stopped ({{ $labels.cause }}), so nothing is backed up or pruned"
          runbook: docs/operate/incidents.md#an-archive-has-stopped
          action: >-
            `conclave doctor` names the object and the cause. Fix it before the disk fills. Removing `archive` from node.toml
            lets the replica prune again, and the archive then lacks those blocks.

      - alert: ConclaveArchiveBehind
        expr: conclave_archive_lag_seconds > conclave_archive_interval_seconds + 1800
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The archive of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          runbook: docs/operate/incidents.md#an-archive-has-stopped
          action: A new archive needs time for the old blocks. If the lag grows, the store or the link to it is too slow.

      - alert: ConclaveClockApart
        expr: abs(conclave_peer_clock_ahead_seconds) > 2
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of {{ $labels.instance }} and of replica {{ $labels.peer }} are {{ $value }} s apart"
          runbook: docs/operate/incidents.md#clocks-differ
          action: Synchronize them. Beyond the limit `clock_window_ms` the two refuse each other's blocks.

      - alert: ConclaveEvidence
        expr: conclave_evidence > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} holds evidence against a replica"
          runbook: docs/operate/incidents.md#a-replica-lies
          action: "`conclave evidence list NODE_HOME` says whose key signed, and whether that proves guilt. Count that replica as failed until it is explained."

      - alert: ConclaveLedgerDisputed
        # A single wrong ledger is disputed only until it is replaced, and ConclaveLedgerDiffers reports that.
        expr: conclave_ledger_disputed > 0 and conclave_ledger_differs == 0
        labels: { severity: critical }
        annotations:
          summary: "Other replicas computed another ledger than {{ $labels.instance }}, which serves no clients"
          runbook: docs/operate/incidents.md#replicas-dispute-their-ledgers
          action: Run `conclave doctor`, which names the groups of replicas and their builds. Delete no data.

      - alert: ConclaveLedgerDiffers
        # The replica repairs it within seconds, possibly between two scrapes, so this alert lasts until it is started again.
        expr: conclave_ledger_differences_total > 0
        labels: { severity: critical }
        annotations:
          summary: "The ledger of {{ $labels.instance }} differed from the certified state"
          runbook: docs/operate/incidents.md#a-ledger-differs-from-the-certified-state
          action: The replica set its blocks aside and took the others' state. Either its machine or its build is at fault, or the others collude; check your saved receipts before you start it again.

      - alert: ConclaveSwitchWaits
        expr: conclave_consented_version > conclave_cluster_version
        for: 1d
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }} has consented to version {{ $value }}, and the cluster has not switched"
          runbook: docs/operate/upgrade.md#switch-the-clusters-version
          action: "`conclave status` names the replicas whose consent is missing."

      - alert: ConclaveProposalOpen
        expr: conclave_open_proposals > 0
        for: 10m
        labels: { severity: info }
        annotations:
          summary: "Proposals wait for the owners' votes in the cluster of {{ $labels.instance }}"
          runbook: docs/operate/incidents.md#a-decision-waits
          action: "`conclave proposals` says what they do and who has not voted. A proposal expires after 7 days."

      - alert: ConclaveOwnerNotice
        expr: conclave_owner_notices > 0
        labels: { severity: warning }
        annotations:
          summary: "A replica in the cluster of {{ $labels.instance }} has named another owner"
          runbook: docs/operate/incidents.md#a-decision-waits
          action: >-
            `conclave doctor` names the replica. Unless its present owner refuses, the notice takes effect after 14 days. If its
            operator did not send it, the replica's key is stolen.

      - alert: ConclaveLearnerWaits
        expr: conclave_learners > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "An admitted replica in the cluster of {{ $labels.instance }} does not vote yet"
          runbook: docs/operate/incidents.md#a-decision-waits
          action: "`/readyz` of the learner says why. It is removed unless it has caught up 7 days after its admission."
