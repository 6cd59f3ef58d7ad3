#!/usr/bin/env python3
"""Writes the dashboards beside this file: cluster.json, topics.json, storage.json.

    deploy/grafana/build.py [--check]       --check: write nothing, and fail if a file is not what it would be
"""

import json
import sys
from pathlib import Path

from panels import BAD, GOOD, WARN, Json, dashboard, graph, query, row, stat, states, variable

HERE = Path(__file__).resolve().parent
# Series that only newer programs have: their panels say so where there are none.
EXPECTED = {
    "esker_build_info": ("version",),
    "esker_client_bytes_total": ("client", "direction"),
    "esker_topic_appended_bytes_total": ("topic", "door"),
    "esker_topic_read_bytes_total": ("topic", "door"),
    "esker_topic_stored_bytes": ("topic", "tier"),
    "esker_topic_tier_read_bytes_total": ("topic", "tier"),
    "esker_zone_sent_bytes_total": ("zone", "to"),
}
NEWER = "Nothing yet, or a version of Esker that does not count it"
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
    return dashboard("esker-cluster", "Esker: cluster", "Is all well, and if not, where to look", [
        stat("Urgent conditions", "Above 0 somebody is needed now: RUNBOOKS.md has a heading for each code that is shown below.",
             'sum(max by (code) (esker_condition{$nodes,severity="page"}) > bool 0)', bad=1),
        stat("Warnings", "Above 0 somebody is needed within days: the codes are shown below.",
             'sum(max by (code) (esker_condition{$nodes,severity="warn"}) > bool 0)', warn=1),
        stat("Nodes without answer", "Nodes that Prometheus does not reach. Start them, or take them off its list.",
             "count(up{$nodes} == 0) or vector(0)", warn=1),
        stat("Nodes not ready", "Nodes that answer and can't do their work yet. Their /readyz says why, in one line.",
             "count(esker_ready{$nodes} == 0) or vector(0)", warn=1),
        stat("Written", "Bytes of records that producers had acknowledged, per second.", rate("esker_gateway_appended_bytes_total"), "Bps"),
        stat("Read", "Bytes of records sent to consumers, per second. Several groups read the same records several times.",
             rate("esker_gateway_read_bytes_total"), "Bps"),
        states("Conditions", "What needs a person, how soon, and for how long already. The codes are headings of RUNBOOKS.md.",
               query(f"max by (code) ({held}) > 0", "{{code}}"), soon, "All is well"),
        states("Nodes", "Many at once: look at what they share, such as a host, a zone or the metadata quorum.",
               query("min by (job, instance) (esker_ready{$nodes}) or min by (job, instance) (up{$nodes}) - 1", "{{job}} {{instance}}"),
               ready),
        row("Clients"),
        graph("Time until a batch is acknowledged", "Producers wait for so long. Above the line one of a hundred takes over a "
              "second: look at disks, under Storage.",
              query(quantile(0.5, "esker_gateway_append_seconds"), "half are faster"),
              query(quantile(0.99, "esker_gateway_append_seconds"), "99 of 100 are faster"), unit="s", bad=1,
              empty="Nobody writes", width=6),
        graph("Where that time goes", "On average. Much for copies: a slow disk or network, under Storage. Much for admission: quotas, or "
              "more at once than the gateway has room for.",
              query(f"{rate('esker_gateway_append_stage_seconds_sum', 'stage')} / "
                    f"{rate('esker_gateway_append_stage_seconds_count', 'stage')} >= 0", "{{stage}}"), unit="s",
              empty="Nobody writes", width=6),
        graph("Batches that failed", "0 most of the time. Producers try again by themselves; if it lasts, a condition says why.",
              query(rate("esker_gateway_append_errors_total"), "refused or failed"),
              query(rate("esker_gateway_append_timeouts_total"), "outcome unknown"), unit="cps", width=6),
        graph("Busiest clients", "The ten with the most bytes in the time shown: who is behind a sudden load?",
              query(busiest("esker_client_bytes_total", "client, direction"), "{{client}}, {{direction}}"), unit="Bps", empty=NEWER,
              width=6),
        row("Gateways"),
        graph("Bytes by gateway", "Much the same for all when they are busy: partitions move by themselves until they are.",
              query(f"{rate('esker_gateway_appended_bytes_total', 'instance')} + {rate('esker_gateway_read_bytes_total', 'instance')}",
                    "{{instance}}"), unit="Bps"),
        graph("Partitions by gateway", "After a gateway has gone the others have its partitions within seconds.",
              query("sum by (instance) (esker_gateway_partitions{$nodes})", "{{instance}}")),
        graph("Connections", "A sudden fall: clients can't reach the gateways. Refused ones are too many, or have a wrong password.",
              query("sum(esker_gateway_quic_connections{$nodes})", "Esker's clients"),
              query("sum(esker_gateway_kafka_connections{$nodes})", "Kafka's clients"),
              query("sum(increase(esker_gateway_quic_connections_refused_total{$nodes}[$__rate_interval])) + "
                    "sum(increase(esker_gateway_kafka_connections_refused_total{$nodes}[$__rate_interval])) + "
                    "sum(increase(esker_gateway_logins_refused_total{$nodes}[$__rate_interval]))", "refused")),
        row("Metadata"),
        graph("Time of a change", "New topics, owners and segments wait for so long. Above the line: a slow disk of a metadata node, or a "
              "slow network between them.",
              query(quantile(0.99, "esker_metadata_propose_seconds"), "change"),
              query(quantile(0.99, "esker_metadata_log_commit_seconds"), "write to disk, a part of it"), unit="s", warn=0.5,
              empty="Nothing changes"),
        graph("Elections", "One after a restart of the leader. Again and again: metadata nodes lack CPU time, or don't reach each other.",
              query("sum by (instance) (increase(esker_metadata_campaigns_total{$nodes}[$__rate_interval]))", "{{instance}}")),
        graph("Versions", "Two for the time of an upgrade. Then `esker cluster finalize` turns on what the new one can do.",
              query("count by (version) (esker_build_info{$nodes})", "{{version}}"), empty=NEWER),
    ])


def topics() -> Json:
    named = ',topic=~"$topic"'
    lag = f"{{$nodes{named}}}"
    furthest = f"and on (group, topic) topk(10, max by (group, topic) (max_over_time(esker_group_lag_seconds{lag}[$__range] @ end())))"
    nobody = "No group has committed offsets of these topics"
    both = 'label_values({__name__=~"esker_group_lag_records|esker_topic_appended_bytes_total",cluster=~"$cluster"}, topic)'
    return dashboard("esker-topics", "Esker: topics and groups", "What grows, who reads it, and who is late", [
        stat("Furthest behind", "Age of the oldest record that a group has not committed. Steady is well, rising is not.",
             f"max(esker_group_lag_seconds{lag})", "s", empty="no groups", width=6),
        stat("Records behind", "Records that groups have not committed, all together.", f"sum(esker_group_lag_records{lag})", "short",
             empty="no groups", width=6),
        stat("Groups", "Consumer groups that the cluster knows, with members or without.",
             "sum(esker_gateway_groups_groups{$nodes})", width=6),
        stat("Written, all topics", "Bytes of records acknowledged per second, whatever topic is chosen above.",
             rate("esker_gateway_appended_bytes_total"), "Bps", width=6),
        row("Groups"),
        graph("Time behind", "A line that rises as fast as time passes: the group reads nothing. `esker group describe` says where.",
              query(f"max by (group, topic) (esker_group_lag_seconds{lag}) {furthest}", "{{group}}, {{topic}}"),
              unit="s", empty=nobody, width=12),
        graph("Records behind", "Rising: the group takes fewer records than come. It wants more members, up to one for each partition.",
              query(f"max by (group, topic) (esker_group_lag_records{lag}) {furthest}", "{{group}}, {{topic}}"), empty=nobody, width=12),
        row("Topics"),
        graph("Written by topic", "The ten with the most bytes in the time shown. A jump: ask who writes it, under Busiest clients.",
              query(busiest("esker_topic_appended_bytes_total", "topic", named), "{{topic}}"), unit="Bps", empty=NEWER),
        graph("Read by topic", "The ten with the most bytes in the time shown. Far more than is written: somebody reads history.",
              query(busiest("esker_topic_read_bytes_total", "topic", named), "{{topic}}"), unit="Bps", empty=NEWER),
        graph("By door", "Which clients the topics chosen above have: Kafka's or Esker's own.",
              query(rate("esker_topic_appended_bytes_total", "door", named), "written, {{door}}"),
              query(rate("esker_topic_read_bytes_total", "door", named), "read, {{door}}"), unit="Bps", empty=NEWER),
        graph("Read by place", "Readers that keep up are served from memory. Much from bookies: they lag by more than `tail-cache` holds.",
              query(rate("esker_topic_tier_read_bytes_total", "tier", named), "{{tier}}"), unit="Bps", empty=NEWER, width=12),
        graph("Sent into zones", "Of all topics. What leaves a gateway's own zone is charged for: `esker cluster bill` has it by topic.",
              query(rate("esker_zone_sent_bytes_total", "zone, to"), "{{zone}}, {{to}}"), unit="Bps", empty="No zones are set", width=12),
        graph("Stored by topic", "The ten largest. One that only grows keeps all: `esker topic alter NAME --config retention.ms=...`",
              query(f"sum by (topic) (esker_topic_stored_bytes{lag}) and on (topic) "
                    f"topk(10, sum by (topic) (esker_topic_stored_bytes{lag} @ end()))", "{{topic}}"), unit="bytes", empty=NEWER, width=12),
        graph("Stored by place", "With a bucket most of it should be there; what only bookies have is what is new.",
              query(f"sum by (tier) (esker_topic_stored_bytes{lag})", "{{tier}}"), unit="bytes", empty=NEWER, width=12),
    ], variable("topic", "Topic", both, ".*"))


def storage() -> Json:
    used = "esker_bookie_journal_bytes{$nodes} / (esker_bookie_journal_bytes{$nodes} + esker_bookie_disk_free_bytes{$nodes})"
    copied = "time() - max(esker_metadata_backup_timestamp_seconds{$nodes} > 0)"
    return dashboard("esker-storage", "Esker: storage", "Bookies' disks, and the bucket behind them", [
        stat("Fullest disk", "From 75 % on bookies let go of what the bucket has too. Near 100 % they refuse new records.", f"max({used})",
             "percentunit", 0.85, 0.95),
        stat("Bookies that refuse records", "Their disks are full: see disk-full in RUNBOOKS.md.",
             "count(esker_bookie_admission_level{$nodes} > 0) or vector(0)", bad=1),
        stat("Damaged entries", "Found by checksums and repaired from other bookies. If it does not fall to 0, look at the disk.",
             "sum(esker_bookie_damaged_entries{$nodes}) + sum(esker_bookie_limbo_segments{$nodes})", warn=1),
        stat("Waits for the bucket", "Age of the oldest segment that should be in the bucket. A few minutes at most.",
             "max(esker_gateway_offload_backlog_age_seconds{$nodes})", "s", 300, 900),
        stat("Last copy of the metadata", "So old is what a cluster that is rebuilt from the bucket knows of its topics.",
             copied, "s", 900, 3600, NO_BUCKET),
        stat("Producers slowed down", "Share of time that batches wait because disks fill up and the bucket takes too little. 0 is well.",
             "sum(rate(esker_gateway_throttled_milliseconds_total{$nodes}[$__rate_interval])) / 1000", "percentunit", 0.01, 0.1),
        row("Bookies"),
        graph("Disk used", "Much the same for all. One that is fuller than the others has a smaller disk, or shares it.",
              query(f"max by (instance) ({used})", "{{instance}}"), unit="percentunit", warn=0.85, bad=0.95, top=1),
        graph("Time of an fsync", "99 of 100 are faster. Above the line: look at the volume's limits.",
              query(quantile(0.99, "esker_bookie_journal_fsync_seconds", "instance"), "{{instance}}"), unit="s", bad=0.1,
              empty="Nobody writes"),
        graph("Bytes stored by bookie", "Copies count: usually three times what producers write. A bookie at 0 takes no new segments.",
              query(rate("esker_bookie_add_bytes_total", "instance"), "{{instance}}"), unit="Bps"),
        graph("Bytes read by bookie", "Consumers that keep up read from gateways' memory: much here are readers of history, or repair.",
              query(rate("esker_bookie_read_bytes_total", "instance"), "{{instance}}"), unit="Bps"),
        graph("Waits for the disk", "Bytes that came and are not written yet. If it stays up, the disk is slower than the producers.",
              query("sum by (instance) (esker_bookie_journal_queue_bytes{$nodes})", "{{instance}}"), unit="bytes"),
        graph("Repair", "After a lost disk the others copy what it held; entries found damaged are fetched anew. Otherwise 0.",
              query(rate("esker_bookie_repaired_entries_total"), "entries fetched from other bookies"),
              query(rate("esker_bookie_scrub_damage_total"), "entries found damaged"), unit="cps"),
        row("Bucket"),
        graph("Not in the bucket yet", "Goes up and down with what is written. Only up: `esker bucket check` says what the bucket refuses.",
              query("sum(esker_gateway_offload_backlog_bytes{$nodes})", "closed segments"), unit="bytes"),
        graph("Bytes to and from the bucket", "Much is read while consumers go through history, and by compaction.",
              query(rate("esker_store_written_bytes_total"), "written"), query(rate("esker_store_read_bytes_total"), "read"),
              unit="Bps", empty=NO_BUCKET),
        graph("Requests to the bucket", "Providers charge for them. Anything but `ok` that lasts is in gateways' logs, with the reason.",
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
