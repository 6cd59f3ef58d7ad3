#!/usr/bin/env python3
"""Writes the dashboards beside this file: cluster.json, topics.json, storage.json.

    deploy/grafana/build.py [--check]       --check: write nothing, and fail if a file is not what it would be
"""

import json
import sys
from pathlib import Path

from panels import BAD, GOOD, WARN, Json, dashboard, graph, query, row, stat, states, variable

HERE = Path(__file__).resolve().parent
NEWER = "No data yet, or this version of Esker lacks the metric"
NO_BUCKET = "No bucket is set"


def rate(series: str, by: str = "", also: str = "") -> str:
    """Per second, added up."""
    grouped = f"sum by ({by})" if by else "sum"
    return f"{grouped} (rate({series}{{$nodes{also}}}[$__rate_interval]))"


def busiest(series: str, by: str, also: str = "") -> str:
    """The ten with the most in all of the time shown."""
    most = f"topk(10, sum by ({by}) (rate({series}{{$nodes{also}}}[$__range] @ end())))"
    return f"{rate(series, by, also)} and on ({by}) {most}"


def quantile(share: float, histogram: str, by: str = "") -> str:
    """Of what was measured; nothing, where nothing was."""
    kept = f"le, {by}" if by else "le"
    return f"histogram_quantile({share}, {rate(f'{histogram}_bucket', kept)}) >= 0"


def cluster() -> Json:
    ready = {1: ("ready", GOOD), 0: ("not ready", WARN), -1: ("no answer", BAD)}
    soon = {1: ("within days", WARN), 2: ("now", BAD)}
    held = '(esker_condition{$nodes,severity="page"} > bool 0) * 2 or (esker_condition{$nodes,severity="warn"} > bool 0)'
    return dashboard("esker-cluster", "Esker: cluster", "Health, latency and throughput", [
        stat("Urgent conditions", "Above 0, act now. RUNBOOKS.md has a heading for each code that is shown below.",
             'sum(max by (code) (esker_condition{$nodes,severity="page"}) > bool 0)', bad=1),
        stat("Warnings", "Above 0, act within days. The codes are shown below.",
             'sum(max by (code) (esker_condition{$nodes,severity="warn"}) > bool 0)', warn=1),
        stat("Nodes down", "Nodes that Prometheus cannot scrape. Start them, or remove them from its targets.",
             "count(up{$nodes} == 0) or vector(0)", warn=1),
        stat("Nodes not ready", "Nodes that are running but not ready. Their /readyz says why.",
             "count(esker_ready{$nodes} == 0) or vector(0)", warn=1),
        stat("Produced", "Bytes of records acknowledged to producers, per second.", rate("esker_gateway_appended_bytes_total"), "Bps"),
        stat("Consumed", "Bytes of records sent to consumers, per second. Several groups read the same records several times.",
             rate("esker_gateway_read_bytes_total"), "Bps"),
        states("Conditions", "Conditions that need operator action. The codes are headings of RUNBOOKS.md.",
               query(f"max by (code) ({held}) > 0", "{{code}}"), soon, "All is well"),
        states("Nodes", "If many fail at once, check what they share: a host, a zone or the metadata quorum.",
               query("min by (job, instance) (esker_ready{$nodes}) or min by (job, instance) (up{$nodes}) - 1", "{{job}} {{instance}}"),
               ready),
        row("Clients"),
        graph("Produce latency", "Time until a batch is acknowledged. If p99 is above the line of one "
              "second, check the disks under Storage.",
              query(quantile(0.5, "esker_gateway_append_seconds"), "half are faster"),
              query(quantile(0.99, "esker_gateway_append_seconds"), "p99. Above the line, check the volume's limits."), unit="s", bad=1,
              empty="No produce traffic", width=6),
        graph("Produce latency by stage", "Averages. High for copies (replication): a slow disk or network. High for admission: "
              "quotas, or full buffers on the gateway.",
              query(f"{rate('esker_gateway_append_stage_seconds_sum', 'stage')} / "
                    f"{rate('esker_gateway_append_stage_seconds_count', 'stage')} >= 0", "{{stage}}"), unit="s",
              empty="No produce traffic", width=6),
        graph("Produce errors", "Normally 0. Producers retry automatically; if errors last, a condition says why.",
              query(rate("esker_gateway_append_errors_total"), "refused or failed"),
              query(rate("esker_gateway_append_timeouts_total"), "outcome unknown"), unit="cps", width=6),
        graph("Busiest clients", "The ten clients with the most bytes in the time shown.",
              query(busiest("esker_client_bytes_total", "client, direction"), "{{client}}, {{direction}}"), unit="Bps", empty=NEWER,
              width=6),
        row("Gateways"),
        graph("Bytes by gateway", "Similar for all gateways under load, because partitions are balanced automatically.",
              query(f"{rate('esker_gateway_appended_bytes_total', 'instance')} + {rate('esker_gateway_read_bytes_total', 'instance')}",
                    "{{instance}}"), unit="Bps"),
        graph("Partitions by gateway", "If a gateway stops, the others take over its partitions within seconds.",
              query("sum by (instance) (esker_gateway_partitions{$nodes})", "{{instance}}")),
        graph("Connections", "A sudden drop: clients cannot reach the gateways. Rejections: a limit, or failed authentication.",
              query("sum(esker_gateway_quic_connections{$nodes})", "Native clients"),
              query("sum(esker_gateway_kafka_connections{$nodes})", "Kafka clients"),
              query("sum(increase(esker_gateway_quic_connections_refused_total{$nodes}[$__rate_interval])) + "
                    "sum(increase(esker_gateway_kafka_connections_refused_total{$nodes}[$__rate_interval])) + "
                    "sum(increase(esker_gateway_logins_refused_total{$nodes}[$__rate_interval]))", "refused")),
        row("Metadata"),
        graph("Metadata latency", "Time to commit a metadata change. Above the line: a slow disk on a metadata node, or a "
              "slow network between them.",
              query(quantile(0.99, "esker_metadata_propose_seconds"), "change"),
              query(quantile(0.99, "esker_metadata_log_commit_seconds"), "write to disk, a part of it"), unit="s", warn=0.5,
              empty="No metadata changes"),
        graph("Elections", "One after a leader restarts. If they repeat, check the metadata nodes' CPU and network.",
              query("sum by (instance) (increase(esker_metadata_campaigns_total{$nodes}[$__rate_interval]))", "{{instance}}")),
        graph("Versions", "Two during an upgrade. Afterwards, `esker cluster finalize` enables the new features.",
              query("count by (version) (esker_build_info{$nodes})", "{{version}}"), empty=NEWER),
    ])


def topics() -> Json:
    named = ',topic=~"$topic"'
    lag = f"{{$nodes{named}}}"
    furthest = f"and on (group, topic) topk(10, max by (group, topic) (max_over_time(esker_group_lag_seconds{lag}[$__range] @ end())))"
    nobody = "No group has committed offsets of these topics"
    both = 'label_values({__name__=~"esker_group_lag_records|esker_topic_appended_bytes_total",cluster=~"$cluster"}, topic)'
    return dashboard("esker-topics", "Esker: topics and groups", "Throughput, size and consumer lag", [
        stat("Highest lag", "Age of the oldest record that a group has not committed. It should not keep rising.",
             f"max(esker_group_lag_seconds{lag})", "s", empty="no groups", width=6),
        stat("Lag in records", "Records that groups have not committed, all together.", f"sum(esker_group_lag_records{lag})", "short",
             empty="no groups", width=6),
        stat("Groups", "Consumer groups that the cluster knows, with members or without.",
             "sum(esker_gateway_groups_groups{$nodes})", width=6),
        stat("Produced, all topics", "Bytes of records acknowledged per second, whatever topic is chosen above.",
             rate("esker_gateway_appended_bytes_total"), "Bps", width=6),
        row("Groups"),
        graph("Lag in seconds", "If a line rises as fast as time passes, the group is stalled. See `esker group describe`.",
              query(f"max by (group, topic) (esker_group_lag_seconds{lag}) {furthest}", "{{group}}, {{topic}}"),
              unit="s", empty=nobody, width=12),
        graph("Lag in records", "If it rises, the group is too slow. Add consumers, up to one per partition.",
              query(f"max by (group, topic) (esker_group_lag_records{lag}) {furthest}", "{{group}}, {{topic}}"), empty=nobody, width=12),
        row("Topics"),
        graph("Produced by topic", "The top ten in the time shown. To find a producer, see Busiest clients.",
              query(busiest("esker_topic_appended_bytes_total", "topic", named), "{{topic}}"), unit="Bps", empty=NEWER),
        graph("Consumed by topic", "The top ten in the time shown. Far more than is produced indicates a replay.",
              query(busiest("esker_topic_read_bytes_total", "topic", named), "{{topic}}"), unit="Bps", empty=NEWER),
        graph("By API", "Traffic of the selected topics on the Kafka API and on the native API.",
              query(rate("esker_topic_appended_bytes_total", "door", named), "written, {{door}}"),
              query(rate("esker_topic_read_bytes_total", "door", named), "read, {{door}}"), unit="Bps", empty=NEWER),
        graph("Consumed by tier", "Live consumers are served from memory. Reads from bookies mean that they lag beyond `tail-cache`.",
              query(rate("esker_topic_tier_read_bytes_total", "tier", named), "{{tier}}"), unit="Bps", empty=NEWER, width=12),
        graph("Sent into zones", "Of all topics. What leaves a gateway's own zone is charged for: `esker cluster bill` has it by topic.",
              query(rate("esker_zone_sent_bytes_total", "zone, to"), "{{zone}}, {{to}}"), unit="Bps", empty="No zones are set", width=12),
        graph("Stored by topic", "The ten largest. A topic that only grows may have no `retention.ms`.",
              query(f"sum by (topic) (esker_topic_stored_bytes{lag}) and on (topic) "
                    f"topk(10, sum by (topic) (esker_topic_stored_bytes{lag} @ end()))", "{{topic}}"), unit="bytes", empty=NEWER, width=12),
        graph("Stored by tier", "With tiered storage, most data should be in the bucket.",
              query(f"sum by (tier) (esker_topic_stored_bytes{lag})", "{{tier}}"), unit="bytes", empty=NEWER, width=12),
    ], variable("topic", "Topic", both, ".*"))


def storage() -> Json:
    used = "esker_bookie_journal_bytes{$nodes} / (esker_bookie_journal_bytes{$nodes} + esker_bookie_disk_free_bytes{$nodes})"
    copied = "time() - max(esker_metadata_backup_timestamp_seconds{$nodes} > 0)"
    return dashboard("esker-storage", "Esker: storage", "Bookies' disks and tiered storage", [
        stat("Fullest disk", "From 75%, offloaded segments are evicted. Near 100%, bookies reject writes.", f"max({used})",
             "percentunit", 0.85, 0.95),
        stat("Bookies that reject writes", "Their disks are full: see disk-full in RUNBOOKS.md.",
             "count(esker_bookie_admission_level{$nodes} > 0) or vector(0)", bad=1),
        stat("Damaged entries", "Found by checksums and repaired from other bookies. If it does not fall to 0, look at the disk.",
             "sum(esker_bookie_damaged_entries{$nodes}) + sum(esker_bookie_limbo_segments{$nodes})", warn=1),
        stat("Offload delay", "Age of the oldest segment that should be in the bucket. A few minutes at most.",
             "max(esker_gateway_offload_backlog_age_seconds{$nodes})", "s", 300, 900),
        stat("Metadata backup age", "A restore would miss the metadata changes of this period.",
             copied, "s", 900, 3600, NO_BUCKET),
        stat("Producers throttled", "Share of time that batches are delayed because offload is behind. Normally 0.",
             "sum(rate(esker_gateway_throttled_milliseconds_total{$nodes}[$__rate_interval])) / 1000", "percentunit", 0.01, 0.1),
        row("Bookies"),
        graph("Disk used", "Normally similar for all bookies. A fuller one has a smaller or shared disk.",
              query(f"max by (instance) ({used})", "{{instance}}"), unit="percentunit", warn=0.85, bad=0.95, top=1),
        graph("fsync latency", "p99. Above the line, check the volume's limits.",
              query(quantile(0.99, "esker_bookie_journal_fsync_seconds", "instance"), "{{instance}}"), unit="s", bad=0.1,
              empty="No produce traffic"),
        graph("Bytes stored by bookie", "Includes replicas: usually three times the produce rate. A bookie at 0 gets no segments.",
              query(rate("esker_bookie_add_bytes_total", "instance"), "{{instance}}"), unit="Bps"),
        graph("Bytes read by bookie", "Live consumers read from gateways' memory. High values indicate replays or repair.",
              query(rate("esker_bookie_read_bytes_total", "instance"), "{{instance}}"), unit="Bps"),
        graph("Journal queue", "Bytes that are not written yet. If it stays high, the disk is slower than the producers.",
              query("sum by (instance) (esker_bookie_journal_queue_bytes{$nodes})", "{{instance}}"), unit="bytes"),
        graph("Repair", "Re-replication after a lost disk, and repair of damaged entries. Normally 0.",
              query(rate("esker_bookie_repaired_entries_total"), "entries fetched from other bookies"),
              query(rate("esker_bookie_scrub_damage_total"), "entries found damaged"), unit="cps"),
        row("Bucket"),
        graph("Offload backlog", "It varies with the produce rate. If it only rises, run `esker bucket check`.",
              query("sum(esker_gateway_offload_backlog_bytes{$nodes})", "closed segments"), unit="bytes"),
        graph("Bytes to and from the bucket", "Replays and compaction cause most reads.",
              query(rate("esker_store_written_bytes_total"), "written"), query(rate("esker_store_read_bytes_total"), "read"),
              unit="Bps", empty=NO_BUCKET),
        graph("Requests to the bucket", "Providers charge for them. The gateways' logs explain outcomes other than `ok`.",
              query(rate("esker_store_requests_total", "outcome"), "{{outcome}}"), unit="reqps", empty=NO_BUCKET),
    ])


def main() -> None:
    stale = []
    for name, made in (("cluster", cluster()), ("topics", topics()), ("storage", storage())):
        path, text = HERE / f"{name}.json", json.dumps(made, indent=1, ensure_ascii=False) + "\n"
        if "--check" in sys.argv[1:]:
            stale += [path.name] if not path.exists() or path.read_text() != text else []
        else:
            path.write_text(text)
    if stale:
        sys.exit(f"{', '.join(stale)}: not what build.py makes; run it")


if __name__ == "__main__":
    main()
