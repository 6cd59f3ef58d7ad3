"""Compares the commands and topic configs of a binary with the catalogue."""

import re
import tomllib
from pathlib import Path

from catalogue import CLUSTER_STEPS, COMMANDS, CONFIGS, HARMLESS_COMMANDS, HARMLESS_CONFIGS, SETTINGS, STEPS
from harness.launcher import SMALL, Cluster, running
from wire import Kafka


def commands(cluster: Cluster, *words: str) -> set[str]:
    section = cluster.require(*words, "--help").out.partition("\nCommands:\n")[2].partition("\n\n")[0]
    children = [name for name in re.findall(r"^  (\S+)", section, re.MULTILINE) if name != "help"]
    return {each for name in children for each in commands(cluster, *words, name)} or {" ".join(words)}


def settings(cluster: Cluster) -> set[str]:
    """The node settings of the catalogue that the binary knows."""
    def is_known(key: str) -> bool:
        table = tomllib.loads(cluster.require("config", "show", "--all", f"--role={key.split('.')[0]}").out)
        *sections, name = key.split(".")
        for section in sections:
            table = table.get(section, {})
        return name in table

    return set(filter(is_known, SETTINGS))


def of_binary(esker: Path) -> set[str]:
    with running(esker, settings=SMALL) as cluster:
        cluster.require("topic", "create", "probe")
        return commands(cluster) | Kafka("Esker", cluster.brokers).config_names("probe") | settings(cluster)


def of_catalogue() -> set[str]:
    steps = {command for kind in (STEPS | CLUSTER_STEPS).values() for command in kind.commands}
    harmless = {name for names in (HARMLESS_COMMANDS | HARMLESS_CONFIGS).values() for name in names.split(", ")}
    return steps | harmless | {*CONFIGS, *SETTINGS} | {" ".join(command.split(",")[:2]) for command in COMMANDS}
