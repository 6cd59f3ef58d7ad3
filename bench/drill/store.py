"""S3 servers. MinIO has one bucket, a read-write key, a read-only key, and a log of all requests."""

import json
import secrets
import shutil
import threading
import urllib.request
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Protocol

from drill import TIMEOUT, Drill, Failed, Skipped, responds, wait

BUCKET = "esker-drill"
READ_ONLY_POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {"Effect": "Allow", "Action": ["s3:GetObject", "s3:ListBucket"], "Resource": [f"arn:aws:s3:::{BUCKET}", f"arn:aws:s3:::{BUCKET}/*"]}
    ],
}


@dataclass(frozen=True)
class Request:
    """An entry of MinIO's audit log. Rejected requests are included."""

    user: str
    operation: str
    path: str

    def writes(self) -> bool:
        return not self.operation.startswith(("Get", "Head", "List"))


class Bucket(Protocol):
    url: str
    # The environment of a node.
    read_write: dict[str, str]


class CloudStore:
    """`esker-bench s3` with the timing of a cloud: 30 ms to the first byte, and 80 MB/s per request."""

    def __init__(self, drill: Drill) -> None:
        if not drill.bench.is_file():
            raise Failed(f"{drill.bench} does not exist: build esker-bench, or pass --bench")
        self.address, log = f"{drill.subnet()}.1:14900", drill.directory / "s3.log"
        self.read_write = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
        drill.spawn([str(drill.bench), "s3", "--listen", self.address, "--first-byte-ms", "30", "--request-mbps", "80"], log, {})
        wait("the S3 server to start", lambda: "path_style=true" in log.read_text())
        self.url = next(line for line in log.read_text().splitlines() if line.startswith("s3://"))

    def take_bytes_read(self) -> int:
        """The bytes of ranged GETs since the last call."""
        with urllib.request.urlopen(f"http://{self.address}/_reads", data=b"", timeout=TIMEOUT) as response:
            return int(response.read().split()[1])


class Store:
    def __init__(self, drill: Drill) -> None:
        if not shutil.which("minio") or not shutil.which("mc"):
            raise Skipped("MinIO is not installed: put `minio` and `mc` on the PATH, or install micromamba")
        self.drill, self.directory = drill, drill.directory / "minio"
        self.directory.mkdir()
        self.requests: list[Request] = []
        host = f"{drill.subnet()}.1"
        self.address, self.secret = f"{host}:14900", secrets.token_hex(12)
        self.url = f"s3://{BUCKET}/prod?endpoint=http://{self.address}&region=us-east-1&path_style=true"
        self.read_write = self.credentials("production")
        environment = {
            "MINIO_ROOT_USER": "production",
            "MINIO_ROOT_PASSWORD": self.secret,
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            "MINIO_AUDIT_WEBHOOK_ENABLE": "on",
            "MINIO_AUDIT_WEBHOOK_ENDPOINT": f"http://{host}:{self.collect_requests(host)}",
        }
        drill.spawn(["minio", "server", "--quiet", "--address", self.address, "data"], self.directory / "log", environment)
        wait("MinIO to start", lambda: responds(self.address, "/minio/health/cluster"))
        self.mc("mb", f"drill/{BUCKET}")

    def credentials(self, user: str) -> dict[str, str]:
        return {"AWS_ACCESS_KEY_ID": user, "AWS_SECRET_ACCESS_KEY": self.secret}

    def read_only(self, user: str) -> dict[str, str]:
        """Creates a user that may only get and list objects, and returns its credentials."""
        (self.directory / "policy.json").write_text(json.dumps(READ_ONLY_POLICY))
        self.mc("admin", "user", "add", "drill", user, self.secret)
        self.mc("admin", "policy", "create", "drill", "get-and-list", "policy.json")
        self.mc("admin", "policy", "attach", "drill", "get-and-list", "--user", user)
        return self.credentials(user)

    def requests_of(self, user: str) -> list[Request]:
        """The user's requests up to now. MinIO delivers its log asynchronously, so this waits for a marker request."""
        marker = f"marker-{secrets.token_hex(4)}"
        responds(self.address, f"/{BUCKET}/{marker}")
        wait("MinIO's audit log", lambda: any(request.path == marker for request in self.requests))
        return [request for request in self.requests if request.user == user]

    def mc(self, *args: str) -> None:
        environment = {"MC_HOST_drill": f"http://production:{self.secret}@{self.address}", "MC_UPDATE": "off"}
        done = self.drill.execute(["mc", "--quiet", *args], self.directory, environment)
        if done.returncode:
            raise Failed(f"mc {args[0]}: {done.stderr.strip()}")

    def collect_requests(self, host: str) -> int:
        """Serves MinIO's audit webhook, and returns its port."""
        requests = self.requests

        class Webhook(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self) -> None:
                for line in self.rfile.read(int(self.headers.get("Content-Length", 0))).splitlines():
                    entry = json.loads(line)
                    api = entry.get("api", {})
                    # `accessKey` is missing from the entries of some rejected requests; the signature always names the key.
                    signature = entry.get("requestHeader", {}).get("Authorization", "")
                    user = signature.partition("Credential=")[2].partition("/")[0]
                    requests.append(Request(user, api.get("name", ""), api.get("object", "")))
                self.send_response(200)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, format: str, *args: object) -> None:
                pass

        class Server(ThreadingHTTPServer):
            def handle_error(self, request: object, client_address: object) -> None:
                """MinIO is killed at the end, which resets its connection."""

        server = Server((host, 0), Webhook)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.drill.cleanup.callback(server.shutdown)
        return server.server_port
