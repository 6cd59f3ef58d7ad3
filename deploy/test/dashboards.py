"""Asks Prometheus what Grafana would ask it for the dashboards of deploy/grafana."""

import json
import math
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from prometheus import Prometheus, Series

GRAFANA = Path(__file__).resolve().parent.parent / "grafana"
SHOWN_SECONDS = 60


def filled(text: str, pace: int) -> str:
    """With what Grafana puts in for its variables when nothing is chosen."""
    values = {"cluster": ".*", "topic": ".*", "job": "esker-.*", "instance": ".+", "__rate_interval": f"{4 * pace}s"}
    values["__range"] = f"{SHOWN_SECONDS}s"
    return re.sub(r"\$(\w+)", lambda found: values[found.group(1)], text)


def panels() -> Iterator[tuple[str, dict[str, Any]]]:
    for path in sorted(GRAFANA.glob("*.json")):
        for panel in json.loads(path.read_text())["panels"]:
            if panel["type"] != "row":
                yield f"{path.stem}, {panel['title']}", panel


def shows(found: Series) -> bool:
    """Any number. A share of nothing is none."""
    return any(not math.isnan(float(value)) for series in found for _, value in series["values"])


class Queries:
    """Each query must return numbers at some time. On an idle cluster a panel may be empty if it explains why."""

    def __init__(self, prometheus: Prometheus, pace: int, idle: bool) -> None:
        self.prometheus, self.pace, self.idle = prometheus, pace, idle
        self.shown: set[str] = set()

    def empty(self) -> list[str]:
        """Runs the queries that have had no data so far, and returns those that still have none."""
        empty = []
        for name, panel in panels():
            explained = "noValue" in panel["fieldConfig"]["defaults"]
            assert panel["description"], f"{name} has no description"
            for query in (filled(target["expr"], self.pace) for target in panel["targets"]):
                if (label := f"{name}: {query}") not in self.shown:
                    found = self.prometheus.lately(query, SHOWN_SECONDS, self.pace)
                    if shows(found) or self.idle and (found or explained):
                        self.shown.add(label)
                    else:
                        empty.append(label)
        return empty


def choices(prometheus: Prometheus, pace: int) -> None:
    """The variables above the panels have something to choose."""
    for path in sorted(GRAFANA.glob("*.json")):
        for variable in json.loads(path.read_text())["templating"]["list"]:
            if variable["type"] == "query":
                asked = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["definition"])
                assert asked, variable["definition"]
                found = prometheus.ask(f"label/{asked[2]}/values", **{"match[]": filled(asked[1], pace)})
                assert found, f"{path.name}: nothing to choose for {variable['name']}"


def committed() -> None:
    """The files are what build.py makes."""
    subprocess.run([sys.executable, "-B", GRAFANA / "build.py", "--check"], check=True)
