"""The intended differences from Apache Kafka. The test tolerates exactly those in the table of kafka-compatibility.md."""

import enum
import re
from pathlib import Path

MANUAL = Path(__file__).resolve().parents[3] / "deploy/docs/kafka-compatibility.md"
# A script in which each difference occurs.
EXAMPLES = Path(__file__).with_suffix(".script")
HEADING = "## Differences from Apache Kafka"


class Difference(enum.Enum):
    """The value is the first column of the table."""

    CLEANING_TIME = "Timing of retention and compaction"
    SIZE_RETENTION = "Size for `retention.bytes`"
    MAX_TIMESTAMP = "Largest timestamp after a deletion"
    STABLE_OFFSET = "Last stable offset after a deletion"
    TIERS = "Tier offsets"
    TIMED_OUT = "Commit after a transaction timeout"
    RESTORED_RECORDS = "Records after a restore"
    RESTORED_OFFSETS = "Committed offsets after a restore"

    @property
    def label(self) -> str:
        return f"intended difference: {self.value}"


def check_manual() -> None:
    section = MANUAL.read_text().partition(HEADING)[2].split("\n## ")[0]
    documented = set(re.findall(r"^\| (.+?) \|", section, re.MULTILINE)[2:])
    tolerated = {difference.value for difference in Difference}
    if documented != tolerated:
        raise SystemExit(f"the table under '{HEADING}' in {MANUAL} and differences.py disagree on: {sorted(documented ^ tolerated)}")
