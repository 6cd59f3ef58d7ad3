# What of an Esker cluster needs a person. The codes are headings of RUNBOOKS.md, with what to do step by step: put the address at
# which your people read that page in place of `RUNBOOKS.md` here.
groups:
  - name: esker
    rules:
      # Whoever is on call, now. A condition has held for a while before Esker tells it: no rule waits once more.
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
            {{- else if eq $labels.code "last-copy" }}Don't stop the bookie that has it; start those that have the others
            {{- else if eq $labels.code "object-unreadable" }}Restore the object in the bucket, or run `esker bucket declare-lost`
            {{- else if eq $labels.code "superseded" }}Stop the cluster that should not run; to keep this one, run `esker cluster reclaim-bucket`
            {{- else if eq $labels.code "disk-full" }}Add a bookie, or shorten retention.ms of large topics
            {{- else if eq $labels.code "throttling" }}Run `esker bucket check` with the bucket's URL
            {{- else if eq $labels.code "certificate" }}Issue a new certificate with `esker tls issue`
            {{- else if eq $labels.code "no-spare" }}Start or replace the metadata node that is down
            {{- else if eq $labels.code "node-gone" }}Start it again
            {{- else if eq $labels.code "under-replicated" }}Start the bookies that are down, or add bookies to the zones that have none
            {{- else if eq $labels.code "disk-filling" }}Add a bookie, or shorten retention.ms of large topics
            {{- else if eq $labels.code "bucket-behind" }}Run `esker bucket check` with the bucket's URL
            {{- else if eq $labels.code "backup-old" }}Run `esker bucket check` with the bucket's URL
            {{- else if eq $labels.code "recovery-point-late" }}Run `esker cluster recovery-point` to see what it waits for
            {{- else if eq $labels.code "no-passwords" }}Set the passwords again with `esker user set`
            {{- else if eq $labels.code "damage" }}Look for errors of the disk, and replace it if there are any
            {{- else if eq $labels.code "disk-slow" }}Look at the limits and the health of the bookie's volume
            {{- else if eq $labels.code "appends-slow" }}Look for slow disks, and for gateways and bookies without CPU time to spare
            {{- else if eq $labels.code "group-late" }}See with `esker group describe` whether it has members, and which partitions stand still
            {{- else if eq $labels.code "versions" }}Upgrade the nodes that are behind, then run `esker cluster finalize`
            {{- else }}These rules are older than this code
            {{- end }}. `esker cluster check` says more.
          runbook_url: 'RUNBOOKS.md#{{ $labels.code }}'

      # Somebody, within days.
      - alert: EskerWarn
        expr: max by (cluster, code) (esker_condition{severity="warn"}) > 0
        labels: {severity: warn}
        annotations: *condition

      - alert: EskerNodeDown
        expr: up{job=~"esker.*"} == 0
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: {{ $labels.job }} at {{ $labels.instance }} does not answer Prometheus'
          description: Start it again. Was it taken away for good, take it off the list of nodes that Prometheus scrapes.
          runbook_url: 'RUNBOOKS.md#not-scraped'

      # As long as this holds, nobody would be told of anything else.
      - alert: EskerNotScraped
        expr: absent(up{job=~"esker.*"}) or max by (cluster) (up{job=~"esker.*"}) == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: 'Esker{{ with $labels.cluster }} {{ . }}{{ end }}: Prometheus reaches no node'
          description: Ask `esker cluster check` how the cluster is, then look at the list of nodes that Prometheus scrapes.
          runbook_url: 'RUNBOOKS.md#not-scraped'
