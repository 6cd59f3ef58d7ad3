# Alerts for an Esker cluster. Each condition code is a heading in RUNBOOKS.md: replace `RUNBOOKS.md` below with the URL of your copy.
groups:
  - name: esker
    rules:
      # Act now. Esker reports a condition only after it has lasted a while, so these rules need no `for`.
      - alert: EskerPage
        expr: max by (cluster, code) (esker_condition{severity="page"}) > 0
        labels: {severity: page}
        annotations: &condition
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: {{ $labels.code }}'
          description: >-
            {{ if eq $labels.code "writes-blocked" }}Start the bookies that are down
            {{- else if eq $labels.code "quorum-lost" }}Start the metadata nodes that are down
            {{- else if eq $labels.code "no-owner" }}Start gateways
            {{- else if eq $labels.code "partition-offline" }}Start the nodes that are down, then check the network between gateways and bookies
            {{- else if eq $labels.code "records-lost" }}Run `esker topic deletions TOPIC`, inform the topic's users, then add --acknowledge
            {{- else if eq $labels.code "metadata-rolled-back" }}Stop the gateways, keep the data of the reporting node, and rebuild the quorum with `esker recover --survivor`
            {{- else if eq $labels.code "segment-unreadable" }}Start the bookies that are down; if no replica is intact, run `esker bookie force-close`
            {{- else if eq $labels.code "last-copy" }}Keep the bookie with the last replica running, and start the bookies that are down
            {{- else if eq $labels.code "object-unreadable" }}Restore the object in the bucket, or run `esker bucket declare-lost`
            {{- else if eq $labels.code "bucket-ahead" }}Stop the cluster and run `esker recover`
            {{- else if eq $labels.code "bucket-unclaimed" }}Correct gateway.objects.url; if it is right, run `esker cluster reclaim-bucket`
            {{- else if eq $labels.code "superseded" }}Stop the cluster that should not run; to keep this one, run `esker cluster reclaim-bucket`
            {{- else if eq $labels.code "disk-full" }}Add a bookie, or shorten retention.ms of large topics
            {{- else if eq $labels.code "throttling" }}Run `esker bucket check` with the bucket's URL
            {{- else if eq $labels.code "promotion-stuck" }}Run `esker mirror promote` again, or with --cancel
            {{- else if eq $labels.code "certificate" }}Replace the certificate or CA file that expires
            {{- else if eq $labels.code "no-spare" }}Start or replace the metadata node that is down
            {{- else if eq $labels.code "node-gone" }}Start it again
            {{- else if eq $labels.code "under-replicated" }}Start the bookies that are down, or add bookies to the zones that have none
            {{- else if eq $labels.code "repair-stalled" }}Check the bookies that hold the segment, and the disk of the bookie that copies it
            {{- else if eq $labels.code "offload-stalled" }}Run `esker bucket check` with the bucket's URL
            {{- else if eq $labels.code "compaction-stalled" }}Check the bookies and the bucket, then read the gateway's log
            {{- else if eq $labels.code "disk-filling" }}Add a bookie, or shorten retention.ms of large topics
            {{- else if eq $labels.code "bucket-behind" }}Run `esker bucket check` with the bucket's URL
            {{- else if eq $labels.code "unexplained-objects" }}Run `esker bucket unexplained`
            {{- else if eq $labels.code "backup-old" }}Run `esker bucket check` with the bucket's URL
            {{- else if eq $labels.code "credentials-stale" }}Check the node's role and its credential service
            {{- else if eq $labels.code "spool-bypassed" }}Check the bucket's latency and errors
            {{- else if eq $labels.code "cache-stalled" }}Free space on the cache's disk, or repair it
            {{- else if eq $labels.code "recovery-point-late" }}Run `esker cluster recovery-point` to see what it waits for
            {{- else if eq $labels.code "no-passwords" }}Set the passwords again with `esker user set`
            {{- else if eq $labels.code "damage" }}Check the disk for errors, and replace it if there are any
            {{- else if eq $labels.code "disk-slow" }}Check the limits and the health of the bookie's volume
            {{- else if eq $labels.code "appends-slow" }}Check for slow disks, and check the CPU load of gateways and bookies
            {{- else if eq $labels.code "mirror-stopped" }}Run `esker mirror status` to see the reason for each partition
            {{- else if eq $labels.code "mirror-silent" }}Start `esker mirror run`, or check its log
            {{- else if eq $labels.code "group-late" }}Run `esker group describe` to see its members and its stalled partitions
            {{- else if eq $labels.code "subscription-stuck" }}Run `esker subscription why-stuck`
            {{- else if eq $labels.code "forwarding-stalled" }}Run `esker subscription why-stuck`
            {{- else if eq $labels.code "retention-held" }}Consume or delete the subscription, or resume its timers
            {{- else if eq $labels.code "versions" }}Upgrade the nodes that are behind, then run `esker cluster finalize`
            {{- else }}This condition is newer than these alert rules
            {{- end }}. Run `esker cluster check` for details.
          runbook_url: 'RUNBOOKS.md#{{ $labels.code }}'

      # Act within days.
      - alert: EskerWarn
        expr: max by (cluster, code) (esker_condition{severity="warn"}) > 0
        labels: {severity: warn}
        annotations: *condition

      # Deletions that may be intended. They are not conditions, so they do not stop scripts that wait for a healthy cluster.
      - alert: EskerHistoryDeleted
        expr: max by (cluster) (esker_gateway_history_deleted_topics) > 0
        labels: {severity: warn}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: a lower retention limit deleted most of a partition'
          description: Run `esker cluster events` to find the topic. If this was a mistake, undelete the records today.
          runbook_url: 'deletion.md#history-deleted'

      - alert: EskerCompactionWaits
        expr: max by (cluster) (esker_gateway_compaction_waiting_topics) > 0
        labels: {severity: warn}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: a topic with records became compacted'
          description: Run `esker cluster events` to find the topic. If this was a mistake, restore its cleanup.policy today.
          runbook_url: 'deletion.md#compaction-waits'

      - alert: EskerDeletionWaits
        expr: max by (cluster) (esker_gateway_deletion_waiting) > 0
        labels: {severity: warn}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: permanent deletion waits after a restore, an outage or a clock jump'
          description: Check the clocks of the metadata nodes, and run `esker topic deletions` for important topics.
          runbook_url: 'deletion.md#deletion-waits'

      - alert: EskerNodeDown
        expr: up{job=~"esker.*"} == 0
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: {{ $labels.job }} at {{ $labels.instance }} cannot be scraped'
          description: Restart the node. If it was decommissioned, remove it from Prometheus' targets.
          runbook_url: 'RUNBOOKS.md#not-scraped'

      # While this fires, no other alert can.
      - alert: EskerNotScraped
        expr: absent(up{job=~"esker.*"}) or max by (cluster) (up{job=~"esker.*"}) == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: no node can be scraped'
          description: Run `esker cluster check`, then check Prometheus' targets.
          runbook_url: 'RUNBOOKS.md#not-scraped'

  # From the metrics of `esker mirror run`.
  - name: esker-mirror
    rules:
      # A backfill that makes progress does not fire.
      - alert: EskerMirrorLagging
        expr: >-
          max by (cluster, topic) (esker_mirror_lag_seconds) > 300
          unless max by (cluster, topic) (esker_mirror_lag_seconds) < max by (cluster, topic) (esker_mirror_lag_seconds offset 5m)
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: the mirror of {{ $labels.topic }} is not catching up'
          description: Run `esker mirror status`.
          runbook_url: 'mirror-topics.md#mirror-lagging'

      - alert: EskerMirrorSourceDown
        expr: esker_mirror_source_up == 0
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: the mirror at {{ $labels.instance }} cannot reach its source'
          description: Run `esker mirror check`.
          runbook_url: 'mirror-topics.md#mirror-source-down'

      - alert: EskerMirrorSkippedRecords
        expr: sum by (cluster) (increase(esker_mirror_skipped_offsets_total[1h])) > 0
        labels: {severity: warn}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: the source deleted records before they were mirrored'
          description: Raise retention.ms at the source.
          runbook_url: 'mirror-topics.md#mirror-skipped-records'

      - alert: EskerMirrorSyncFailing
        expr: sum by (cluster, kind) (increase(esker_mirror_sync_errors_total[5m])) > 0
        for: 15m
        labels: {severity: warn}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: the mirror cannot copy {{ $labels.kind }}'
          description: Read the log of `esker mirror run`.
          runbook_url: 'mirror-topics.md#mirror-sync-failing'

      - alert: EskerMirrorSourceWritten
        expr: max by (cluster, topic) (esker_mirror_source_records_after_promotion) > 0
        labels: {severity: page}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: {{ $labels.topic }} was written at the source after its promotion'
          description: Find the producer, and restart it with the address of Esker.
          runbook_url: 'mirror-topics.md#source-written-after-promotion'
