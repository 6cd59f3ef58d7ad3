"""Kafka's own command line tools, as people use them: kafka-topics, the console producer and consumer, kafka-consumer-groups."""

import json
import os
import shutil
import subprocess
import tempfile

import aged
import clients

# More are read than either partition has, so that both get an offset.
TOPIC, GROUP, COUNT, READ = "console", "console-group", 100, 60
TOOLS = "org.apache.kafka.tools."


def checks(ring):
    """Pairs of a name and what to do."""
    return [
        ("kafka-topics creates a topic and describes it", lambda: topics(ring)),
        ("the console producer writes, the console consumer reads", lambda: write_and_read(ring)),
        ("kafka-consumer-groups shows the lag and resets offsets", lambda: groups(ring)),
        ("kafka-reassign-partitions proposes, moves and finds it done", lambda: reassign(ring)),
    ]


def tool(ring, name, *arguments, input=None):
    libraries = os.path.join(ring.node_folder, "console", "libs")
    if not shutil.which("java"):
        raise clients.Skip("java is not installed")
    if not os.path.isdir(libraries):
        raise clients.Skip("it needs Maven, which brings Kafka's tools")
    # They live for a second: the first compiler is enough.
    command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{libraries}/*", TOOLS + name,
               "--bootstrap-server", ring.bootstrap, *arguments]
    run = subprocess.run(command, input=input, text=True, capture_output=True, timeout=2 * clients.PATIENCE)
    assert run.returncode == 0, f"{run.stdout[-1000:]} {run.stderr[-1000:]}"
    return run.stdout


def topics(ring):
    tool(ring, "TopicCommand", "--create", "--topic", TOPIC, "--partitions", "2", "--config", "retention.ms=3600000")
    described = tool(ring, "TopicCommand", "--describe", "--topic", TOPIC)
    assert "PartitionCount: 2" in described and "retention.ms=3600000" in described, described
    assert described.count("Leader: ") == 2 and "Leader: none" not in described, described


def write_and_read(ring):
    written = [f"key {number}:value {number}" for number in range(COUNT)]
    tool(ring, "ConsoleProducer", "--topic", TOPIC, "--reader-property", "parse.key=true", "--reader-property", "key.separator=:",
         input="\n".join(written) + "\n")
    written += [f"{aged.FILLER}:{aged.FILLER}"] * aged.age(ring, TOPIC)
    found = aged.from_bucket(ring, lambda: tool(
        ring, "consumer.ConsoleConsumer", "--topic", TOPIC, "--group", GROUP, "--from-beginning", "--max-messages", str(READ),
        "--formatter-property", "print.key=true", "--formatter-property", "key.separator=:")).splitlines()
    assert len(set(found)) == READ and set(found) <= set(written), found


def groups(ring):
    table = tool(ring, "consumer.group.ConsumerGroupCommand", "--describe", "--group", GROUP)
    # GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG ...; "-" where nothing was committed.
    rows = [line.split() for line in table.splitlines() if line.startswith(GROUP)]
    ends, lags = ([int(row[column]) for row in rows] for column in (4, 5))
    count = COUNT + (len(rows) if ring.aged else 0)
    assert (sum(ends), sum(lags)) == (count, count - READ), table
    reset = tool(ring, "consumer.group.ConsumerGroupCommand", "--group", GROUP, "--topic", TOPIC, "--reset-offsets",
                 "--to-earliest", "--execute")
    assert [line.split()[-1] for line in reset.splitlines() if line.startswith(GROUP)] == ["0", "0"], reset


def reassign(ring):
    with tempfile.TemporaryDirectory() as folder:
        def run(verb, document, *more):
            path = os.path.join(folder, "document.json")
            with open(path, "w") as file:
                file.write(document)
            named = "--topics-to-move-json-file" if verb == "--generate" else "--reassignment-json-file"
            return tool(ring, "reassign.ReassignPartitionsCommand", verb, named, path, *more)

        dirs = json.loads(tool(ring, "LogDirsCommand", "--describe", "--topic-list", TOPIC).splitlines()[-1])
        brokers = [broker["broker"] for broker in dirs["brokers"]]
        topic = json.dumps({"topics": [{"topic": TOPIC}], "version": 1})
        plan = run("--generate", topic, "--broker-list", ",".join(map(str, brokers))).splitlines()[-1]
        assert "Successfully started" in run("--execute", plan, "--throttle", "1000000"), plan
        done = run("--verify", plan)
        assert done.count("is completed.") == 2 and "Clearing topic-level throttles" in done, done
        assert "None of the specified partition reassignments are active" in run("--cancel", plan)
