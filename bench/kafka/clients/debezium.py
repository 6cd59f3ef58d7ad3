"""Debezium copies the changes of a PostgreSQL table into a topic, through Kafka Connect, which is killed while the table changes; the
broker starts anew, in a cluster one gateway after the other. Each change comes once, and the topic, folded by key, is the table.
`../run --only debezium`; it takes some minutes, and the servers of PostgreSQL or micromamba, which fetches them."""

import collections
import glob
import json
import os
import secrets
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import clients
import connect
from harness.addresses import free_address

PASSWORD = secrets.token_hex()
ROWS = 500
TOPIC = "shop.public.items"
# The fifth column is of a type without a counterpart in JSON: it travels as text.
TABLE = """
CREATE TABLE items (id int PRIMARY KEY, name text, version int NOT NULL, sold boolean, price numeric(12, 2));
CREATE SEQUENCE ids;
CREATE PROCEDURE add(rows int) LANGUAGE sql AS $$
    INSERT INTO items SELECT id, CASE WHEN id % 9 > 0 THEN repeat('ñ漢" ', id % 9) END, 0, id % 2 = 0, id * 1.07
    FROM (SELECT nextval('ids')::int AS id FROM generate_series(1, rows)) AS new $$;
"""
CHANGE = """
BEGIN;
CALL add(10);
UPDATE items SET version = version + 1, price = price + 0.01 WHERE id % 50 = {number} % 50;
DELETE FROM items WHERE id % 97 = {number} % 97;
COMMIT;
"""


def checks(ring: Any, _: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    yield "Debezium copies each change of a table once, over a kill and a restart", partial(copy, ring)


class Postgres:
    """A server with logical decoding, in a folder of its own."""

    def __init__(self, ring: Any) -> None:
        self.programs = server_programs(ring)
        self.folder = tempfile.mkdtemp(prefix="esker-postgres-")
        self.host, self.port = map(str, free_address())
        # It does not run as root.
        self.user = "nobody" if os.getuid() == 0 else None
        if self.user:
            shutil.chown(self.folder, self.user)
        data, password = os.path.join(self.folder, "data"), os.path.join(self.folder, "password")
        with open(password, "w", opener=lambda path, flags: os.open(path, flags, 0o600)) as out:
            out.write(PASSWORD)
        if self.user:
            shutil.chown(password, self.user)
        settings = f"-p {self.port} -k {self.folder} -c listen_addresses={self.host} -c wal_level=logical"
        self.run("initdb", "-D", data, "-U", "postgres", "-A", "scram-sha-256", "--pwfile", password, "-E", "UTF8", "--no-locale")
        self.run("pg_ctl", "-D", data, "-l", os.path.join(self.folder, "log"), "-o", settings, "-w", "start")

    def run(self, program: str, *arguments: str) -> None:
        command = [os.path.join(self.programs, program), *arguments]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, user=self.user, cwd=self.folder, timeout=clients.PATIENCE)

    def sql(self, text: str) -> str:
        command = [os.path.join(self.programs, "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1",
                   "-h", self.host, "-p", self.port, "-U", "postgres"]  # fmt: skip
        run = subprocess.run(command, input=text, capture_output=True, text=True, env={**os.environ, "PGPASSWORD": PASSWORD},
                             timeout=clients.PATIENCE)  # fmt: skip
        assert run.returncode == 0, run.stderr[-2000:]
        return run.stdout

    def stop(self) -> None:
        self.run("pg_ctl", "-D", os.path.join(self.folder, "data"), "-m", "immediate", "stop")
        shutil.rmtree(self.folder)


def server_programs(ring: Any) -> str:
    """The folder that initdb is in: the newest one installed, else one of our own."""
    own = os.path.join(ring.node_folder, "postgresql")
    debian = sorted(glob.glob("/usr/lib/postgresql/*/bin/initdb"), key=lambda path: int(path.split("/")[4]))
    found = shutil.which("initdb") or (debian[-1] if debian else None)
    if found:
        return os.path.dirname(os.path.realpath(found))
    if not os.path.exists(os.path.join(own, "bin", "initdb")):
        if not shutil.which("micromamba"):
            raise clients.Skip("it needs the servers of PostgreSQL")
        subprocess.run(["micromamba", "create", "-y", "-q", "-p", own, "-c", "conda-forge", "postgresql"], check=True)
    return os.path.join(own, "bin")


def copy(ring: Any) -> None:
    connect.libraries(ring, "debezium")
    database = Postgres(ring)
    try:
        database.sql(TABLE + f"CALL add({ROWS});")
        copy_from(ring, database)
    finally:
        database.stop()


def copy_from(ring: Any, database: Postgres) -> None:
    converter = "org.apache.kafka.connect.json.JsonConverter"
    worker, address = connect.start_worker(ring, "debezium", {
        "key.converter": converter, "value.converter": converter,
        "key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false",
    })  # fmt: skip
    source = {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput", "tasks.max": "1",
        "database.hostname": database.host, "database.port": database.port, "database.dbname": "postgres",
        "database.user": "postgres", "database.password": PASSWORD, "topic.prefix": "shop", "table.include.list": "public.items",
        "decimal.handling.mode": "string", "exactly.once.support": "required",
        "topic.creation.default.replication.factor": "-1", "topic.creation.default.partitions": "3",
    }  # fmt: skip
    stopped = threading.Event()
    writer = threading.Thread(target=change, args=(database, stopped))
    try:
        connect.wait(lambda: connect.put(address, "source", source), "Connect does not come up")
        connect.wait(lambda: fold(ring) == rows(database), "the table was not copied")
        writer.start()
        more(ring)
        worker.kill()
        time.sleep(2)
        worker.start()
        more(ring)
        if ring.cluster:
            for gateway in ring.gateways:
                # Soon up again: Kafka's admin client waits a minute for a broker that is gone.
                ring.kill_gateway(gateway)
                ring.restart_gateway(gateway)
                more(ring)
        else:
            ring.restart()
            more(ring)
        stopped.set()
        writer.join()
        connect.wait(lambda: fold(ring) == rows(database), "the topic does not become the table")
        # Whoever copies twice goes on above.
        time.sleep(3)
        assert fold(ring) == rows(database)
        inserted, updated, deleted = map(int, database.sql(
            "SELECT n_tup_ins, n_tup_upd, n_tup_del FROM pg_stat_user_tables WHERE relname = 'items'").split("|"))  # fmt: skip
        found = collections.Counter(value["op"] if value else None for _, value in events(ring))
        assert found == {"r": ROWS, "c": inserted - ROWS, "u": updated, "d": deleted, None: deleted}, (found, inserted, updated, deleted)
    finally:
        stopped.set()
        if writer.ident:
            writer.join()
        worker.kill()
    shutil.rmtree(worker.folder)


def change(database: Postgres, stopped: threading.Event) -> None:
    number = 0
    while not stopped.wait(0.1):
        database.sql(CHANGE.format(number=number))
        number += 1


def more(ring: Any) -> None:
    """Waits until changes that are made from now on come."""
    before = len(events(ring))
    connect.wait(lambda: len(events(ring)) > before + ROWS, "no more changes come")


def events(ring: Any) -> list[tuple[int, Any]]:
    """Ids and what happened to them, in the order of each id; after a deletion, a tombstone."""
    if TOPIC not in ring.run("topic", "list").decode():
        return []
    found = ring.run("consume", TOPIC, "--from", "earliest", "--to-end", "--format", "json").splitlines()
    return [(json.loads(record["key"])["id"], record["value"] and json.loads(record["value"])) for record in map(json.loads, found)]


def fold(ring: Any) -> dict[int, Any]:
    """What the last event of each id leaves."""
    last = dict(events(ring))
    return {key: value["after"] for key, value in last.items() if value and value["after"]}


def rows(database: Postgres) -> dict[int, Any]:
    found = database.sql("SELECT row_to_json(one) FROM (SELECT id, name, version, sold, price::text FROM items) AS one").splitlines()
    return {row["id"]: row for row in map(json.loads, found)}
