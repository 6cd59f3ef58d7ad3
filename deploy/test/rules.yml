# What the alert rules say of series as they may come, minute by minute: `promtool test rules deploy/test/rules.yml`.
rule_files: [../alerts/rules.yml]
evaluation_interval: 10s
tests:
  - name: one alert for a code, however many nodes tell it, and the words of a code that only newer programs know
    interval: 10s
    input_series:
      - {series: 'esker_condition{code="quorum-lost",severity="page",instance="a",cluster="main"}', values: '0 1 1 0'}
      - {series: 'esker_condition{code="quorum-lost",severity="page",instance="b",cluster="main"}', values: '0 0 1 0'}
      - {series: 'esker_condition{code="moon-full",severity="warn",instance="a"}', values: '0 2 2 0'}
    alert_rule_test:
      - {eval_time: 0s, alertname: EskerPage}
      - eval_time: 20s
        alertname: EskerPage
        exp_alerts:
          - exp_labels: {severity: page, code: quorum-lost, cluster: main}
            exp_annotations:
              summary: 'Esker main: quorum-lost'
              description: Start the metadata nodes that are down. Run `esker cluster check` for details.
              runbook_url: RUNBOOKS.md#quorum-lost
      - eval_time: 20s
        alertname: EskerWarn
        exp_alerts:
          - exp_labels: {severity: warn, code: moon-full}
            exp_annotations:
              summary: 'Esker: moon-full'
              description: This condition is newer than these alert rules. Run `esker cluster check` for details.
              runbook_url: RUNBOOKS.md#moon-full
      - {eval_time: 30s, alertname: EskerPage}
      - {eval_time: 30s, alertname: EskerWarn}

  - name: an offline partition pages; under-replication warns; a certificate warns first and pages later
    interval: 10s
    input_series:
      - {series: 'esker_condition{code="partition-offline",severity="page",instance="gateway-1"}', values: '0 2 0'}
      - {series: 'esker_condition{code="partition-offline",severity="page",instance="metadata-1"}', values: '0 1 0'}
      - {series: 'esker_condition{code="under-replicated",severity="warn",instance="metadata-1"}', values: '1 0 0'}
      - {series: 'esker_condition{code="certificate",severity="warn",instance="gateway-1"}', values: '0 1 0'}
      - {series: 'esker_condition{code="certificate",severity="page",instance="gateway-1"}', values: '0 0 1'}
    alert_rule_test:
      - eval_time: 0s
        alertname: EskerWarn
        exp_alerts:
          - exp_labels: {severity: warn, code: under-replicated}
            exp_annotations:
              summary: 'Esker: under-replicated'
              description: Start the bookies that are down, or add bookies to the zones that have none. Run `esker cluster check` for details.
              runbook_url: RUNBOOKS.md#under-replicated
      - eval_time: 10s
        alertname: EskerPage
        exp_alerts:
          - exp_labels: {severity: page, code: partition-offline}
            exp_annotations:
              summary: 'Esker: partition-offline'
              description: Start the nodes that are down, then check the network between gateways and bookies. Run `esker cluster check` for details.
              runbook_url: RUNBOOKS.md#partition-offline
      - eval_time: 10s
        alertname: EskerWarn
        exp_alerts:
          - exp_labels: {severity: warn, code: certificate}
            exp_annotations: &certificate
              summary: 'Esker: certificate'
              description: Replace the certificate or CA file that expires. Run `esker cluster check` for details.
              runbook_url: RUNBOOKS.md#certificate
      - eval_time: 20s
        alertname: EskerPage
        exp_alerts: [{exp_labels: {severity: page, code: certificate}, exp_annotations: *certificate}]

  - name: a node may be restarted; for one that stays away there is an alert, and another when all of its cluster do
    interval: 10s
    input_series:
      - {series: 'up{job="esker-bookie",instance="a",cluster="main"}', values: '1 0 0 1x9 0x20'}
      - {series: 'up{job="esker-bookie",instance="b",cluster="main"}', values: '1x20 0x20'}
      - {series: 'up{job="esker-bookie",instance="c",cluster="other"}', values: '1x60'}
      - {series: 'up{job="node",instance="d"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 1m, alertname: EskerNodeDown}
      - eval_time: 200s
        alertname: EskerNodeDown
        exp_alerts:
          - exp_labels: {severity: warn, job: esker-bookie, instance: a, cluster: main}
            exp_annotations:
              summary: 'Esker main: esker-bookie at a cannot be scraped'
              description: Restart the node. If it was decommissioned, remove it from Prometheus' targets.
              runbook_url: RUNBOOKS.md#not-scraped
      - {eval_time: 200s, alertname: EskerNotScraped}
      - eval_time: 5m
        alertname: EskerNotScraped
        exp_alerts:
          - exp_labels: {severity: page, cluster: main}
            exp_annotations:
              summary: 'Esker main: no node can be scraped'
              description: Run `esker cluster check`, then check Prometheus' targets.
              runbook_url: RUNBOOKS.md#not-scraped

  - name: a list of nodes without nodes
    interval: 10s
    input_series: [{series: 'up{job="node",instance="d"}', values: '1x60'}]
    alert_rule_test:
      - {eval_time: 20s, alertname: EskerNotScraped}
      - eval_time: 2m
        alertname: EskerNotScraped
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Esker: no node can be scraped'
              description: Run `esker cluster check`, then check Prometheus' targets.
              runbook_url: RUNBOOKS.md#not-scraped

  - name: a mirror that falls behind warns, a backfill does not, and a write after the promotion pages
    interval: 1m
    input_series:
      - {series: 'esker_mirror_lag_seconds{topic="stalled"}', values: '400+60x30'}
      - {series: 'esker_mirror_lag_seconds{topic="backfill"}', values: '90000-600x30'}
      - {series: 'esker_mirror_source_records_after_promotion{topic="orders"}', values: '0 3x29'}
    alert_rule_test:
      - eval_time: 25m
        alertname: EskerMirrorLagging
        exp_alerts:
          - exp_labels: {severity: warn, topic: stalled}
            exp_annotations:
              summary: 'Esker: the mirror of stalled is not catching up'
              description: Run `esker mirror status`.
              runbook_url: mirror-topics.md#mirror-lagging
      - {eval_time: 0s, alertname: EskerMirrorSourceWritten}
      - eval_time: 2m
        alertname: EskerMirrorSourceWritten
        exp_alerts:
          - exp_labels: {severity: page, topic: orders}
            exp_annotations:
              summary: 'Esker: orders was written at the source after its promotion'
              description: Find the producer, and restart it with the address of Esker.
              runbook_url: mirror-topics.md#source-written-after-promotion
