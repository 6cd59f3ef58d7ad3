"""An account of AWS that is made up: what Esker's instances ask of EC2, SSM and S3, and of the service that tells them who they are.

Requests must be signed as botocore would sign them, and be allowed by the rights that the Terraform module gives to the role.
"""

import json
import secrets
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

REGION, ACCOUNT = "eu-central-1", "123456789012"
SPACE = "http://ec2.amazonaws.com/doc/2016-11-15/"


class Refused(Exception):
    """An answer of AWS: a code, and what is wrong."""


@dataclass
class Instance:
    """What is launched: its tags' name, the rights of its role, and its network interface."""

    name: str
    zone: str
    addresses: list[str]
    policy: dict[str, Any]
    metadata: str
    id: str = field(default_factory=lambda: f"i-{secrets.token_hex(8)}")
    key: str = field(default_factory=lambda: f"ASIA{secrets.token_hex(8).upper()}")
    secret: str = field(default_factory=lambda: secrets.token_hex(20))
    token: str = field(default_factory=lambda: secrets.token_hex(30))
    state: str = "InService"
    # Lifecycle hooks that wait for the instance.
    hooks: set[str] = field(default_factory=set)

    def about(self) -> dict[str, str]:
        keys = {"AccessKeyId": self.key, "SecretAccessKey": self.secret, "Token": self.token, "Code": "Success"}
        keys |= {"Type": "AWS-HMAC", "LastUpdated": "2000-01-01T00:00:00Z", "Expiration": "2100-01-01T00:00:00Z"}
        card = "network/interfaces/macs/02:00:00:00:00:01"
        return {
            "instance-id": self.id, "mac": "02:00:00:00:00:01", "placement/region": REGION, "placement/availability-zone": self.zone,
            "iam/security-credentials/": self.name, f"iam/security-credentials/{self.name}": json.dumps(keys),
            f"{card}/interface-id": f"eni-{self.id}", f"{card}/local-ipv4s": "\n".join(self.addresses),
            "autoscaling/target-lifecycle-state": self.state,
        }  # fmt: skip


class Account:
    """Serves its APIs at `address`. `plug` is called when a volume is attached, `command` runs a shell line on an instance."""

    def __init__(self, address: str, plug: Callable[[Instance, str], None], command: Callable[[Instance, str], str]) -> None:
        self.address, self.plug, self.command = address, plug, command
        self.instances: dict[str, Instance] = {}
        self.attached: dict[str, str] = {}
        self.tags: dict[str, dict[str, str]] = {}
        self.parameters: dict[str, str] = {}
        self.objects: dict[str, bytes] = {}
        self.commands: dict[str, tuple[str, str]] = {}
        # What was refused for lack of rights; nothing should be.
        self.denied: list[str] = []
        self.lock = threading.RLock()
        serve(address, self.api)

    def launch(self, instance: Instance) -> Instance:
        self.instances[instance.id] = instance
        serve(instance.metadata, lambda method, path, headers, body: identity(instance, method, path, headers))
        return instance

    def terminate(self, instance: Instance) -> None:
        del self.instances[instance.id]
        self.attached = {volume: owner for volume, owner in self.attached.items() if owner != instance.id}

    def api(self, method: str, path: str, headers: dict[str, str], body: bytes) -> tuple[int, bytes]:
        service = "?"
        try:
            told = headers.get("authorization", "")
            key, _, _, service, _ = told.partition("Credential=")[2].partition(",")[0].split("/")
            with self.lock:
                caller = next((instance for instance in self.instances.values() if instance.key == key), None)
            if caller is None:
                raise Refused("AuthFailure: nobody has this key")
            check_signature(caller, service, method, f"http://{self.address}{path}", headers, body)
            services = {"ec2": self.ec2, "ssm": self.ssm, "s3": self.s3, "autoscaling": self.autoscaling}
            return 200, services[service](caller, path, headers, body)
        except Refused as why:
            code, _, text = str(why).partition(": ")
            if service == "ssm":
                return 400, json.dumps({"__type": code, "message": text}).encode()
            return 400, f"<Response><Errors><Error><Code>{code}</Code><Message>{text}</Message></Error></Errors></Response>".encode()

    def allow(self, caller: Instance, action: str, resource: str, **context: str) -> None:
        def listed(value: Any) -> list[str]:
            return value if isinstance(value, list) else [value]

        for statement in caller.policy["Statement"]:
            conditions = statement.get("Condition", {})
            assert set(conditions) <= {"StringEquals", "ForAllValues:StringEquals"}, "this account knows no other condition"
            tests = {name: value for condition in conditions.values() for name, value in condition.items()}
            good = any(fnmatchcase(action, known) for known in listed(statement["Action"]))
            good = good and any(fnmatchcase(resource, known) for known in listed(statement["Resource"]))
            if good and statement["Effect"] == "Allow" and all(context.get(name) in listed(value) for name, value in tests.items()):
                return
        self.denied.append(f"{caller.name}: {action} on {resource}")
        raise Refused(f"UnauthorizedOperation: {caller.name} may not {action} on {resource}")

    def ec2(self, caller: Instance, path: str, headers: dict[str, str], body: bytes) -> bytes:
        asked = {name: value[0] for name, value in parse_qs(body.decode()).items()}
        action, inside = asked["Action"], ""
        place = f"arn:aws:ec2:{REGION}:{ACCOUNT}"
        with self.lock:
            if action == "AttachVolume":
                volume, target = asked["VolumeId"], self.instances[asked["InstanceId"]]
                self.allow(caller, "ec2:AttachVolume", f"{place}:volume/{volume}")
                self.allow(caller, "ec2:AttachVolume", f"{place}:instance/{target.id}", **{"ec2:ResourceTag/Name": target.name})
                if volume in self.attached:
                    raise Refused(f"VolumeInUse: {volume} is already attached to an instance")
                self.attached[volume] = target.id
                self.plug(target, volume)
            elif action == "CreateTags":
                volume, key = asked["ResourceId.1"], asked["Tag.1.Key"]
                self.allow(caller, "ec2:CreateTags", f"{place}:volume/{volume}", **{"aws:TagKeys": key})
                self.tags.setdefault(volume, {})[key] = asked["Tag.1.Value"]
            elif action == "DescribeVolumes":
                self.allow(caller, "ec2:DescribeVolumes", "*")
                tags = self.tags.get(asked["VolumeId.1"], {})
                items = "".join(f"<item><key>{key}</key><value>{value}</value></item>" for key, value in tags.items())
                inside = f"<volumeSet><item><snapshotId/><tagSet>{items}</tagSet></item></volumeSet>"
            elif action == "AssignPrivateIpAddresses":
                card, address = asked["NetworkInterfaceId"], asked["PrivateIpAddress.1"]
                owner = next(instance for instance in self.instances.values() if card == f"eni-{instance.id}")
                self.allow(caller, f"ec2:{action}", f"{place}:network-interface/{card}", **{"ec2:ResourceTag/Name": owner.name})
                if any(address in instance.addresses for instance in self.instances.values()):
                    raise Refused(f"InvalidParameterValue: [{address}] is already assigned")
                owner.addresses.append(address)
            elif action == "DescribeInstances":
                self.allow(caller, "ec2:DescribeInstances", "*")
                assert asked["Filter.1.Name"] == "network-interface.addresses.private-ip-address", asked
                found = [known.id for known in self.instances.values() if asked["Filter.1.Value.1"] in known.addresses]
                items = "".join(f"<item><instancesSet><item><instanceId>{one}</instanceId></item></instancesSet></item>" for one in found)
                inside = f"<reservationSet>{items}</reservationSet>"
            else:
                raise Refused(f"InvalidAction: {action}")
        return f'<{action}Response xmlns="{SPACE}">{inside}</{action}Response>'.encode()

    def autoscaling(self, caller: Instance, path: str, headers: dict[str, str], body: bytes) -> bytes:
        asked = {name: value[0] for name, value in parse_qs(body.decode()).items()}
        group = f"arn:aws:autoscaling:{REGION}:{ACCOUNT}:autoScalingGroup:id:autoScalingGroupName/{asked['AutoScalingGroupName']}"
        self.allow(caller, f"autoscaling:{asked['Action']}", group)
        hooks = self.instances[asked["InstanceId"]].hooks
        if asked["LifecycleHookName"] not in hooks:
            raise Refused("ValidationError: No active Lifecycle Action found with instance ID")
        hooks.remove(asked["LifecycleHookName"])
        return b"<CompleteLifecycleActionResponse/>"

    def ssm(self, caller: Instance, path: str, headers: dict[str, str], body: bytes) -> bytes:
        asked, action = json.loads(body), headers["x-amz-target"].removeprefix("AmazonSSM.")
        if action == "GetParameter":
            name = asked["Name"]
            self.allow(caller, "ssm:GetParameter", f"arn:aws:ssm:{REGION}:{ACCOUNT}:parameter{name}")
            if name not in self.parameters:
                raise Refused(f"ParameterNotFound: {name}")
            return json.dumps({"Parameter": {"Name": name, "Value": self.parameters[name]}}).encode()
        if action == "SendCommand":
            target, (line,) = self.instances[asked["InstanceIds"][0]], asked["Parameters"]["commands"]
            self.allow(caller, "ssm:SendCommand", f"arn:aws:ssm:{REGION}::document/{asked['DocumentName']}")
            place = f"arn:aws:ec2:{REGION}:{ACCOUNT}:instance/{target.id}"
            self.allow(caller, "ssm:SendCommand", place, **{"ssm:resourceTag/esker": "prod"})
            number = secrets.token_hex(8)
            threading.Thread(target=self.carry_out, args=(number, target, line), daemon=True).start()
            return json.dumps({"Command": {"CommandId": number}}).encode()
        if action == "GetCommandInvocation":
            self.allow(caller, "ssm:GetCommandInvocation", "*")
            if asked["CommandId"] not in self.commands:
                raise Refused("InvocationDoesNotExist: ")
            status, said = self.commands[asked["CommandId"]]
            return json.dumps({"Status": status, "StandardErrorContent": said}).encode()
        raise Refused(f"InvalidAction: {action}")

    def carry_out(self, number: str, target: Instance, line: str) -> None:
        time.sleep(1)
        self.commands[number] = ("InProgress", "")
        try:
            self.commands[number] = ("Success", self.command(target, line))
        except RuntimeError as error:
            self.commands[number] = ("Failed", str(error))

    def s3(self, caller: Instance, path: str, headers: dict[str, str], body: bytes) -> bytes:
        self.allow(caller, "s3:GetObject", f"arn:aws:s3:::{path.removeprefix('/')}")
        return self.objects[path]


def check_signature(caller: Instance, service: str, method: str, url: str, headers: dict[str, str], body: bytes) -> None:
    told = headers["authorization"]
    names = told.partition("SignedHeaders=")[2].partition(",")[0].split(";")
    request = AWSRequest(method=method, url=url, data=body, headers={name: headers[name] for name in names})
    request.context["timestamp"] = headers["x-amz-date"]
    sort = S3SigV4Auth if service == "s3" else SigV4Auth
    auth = sort(Credentials(caller.key, caller.secret, caller.token), service, REGION)
    expected = auth.signature(auth.string_to_sign(request, auth.canonical_request(request)), request)
    if told.partition("Signature=")[2] != expected or headers.get("x-amz-security-token") != caller.token:
        raise Refused("SignatureDoesNotMatch: the request is not signed as it should be")


def identity(instance: Instance, method: str, path: str, headers: dict[str, str]) -> tuple[int, bytes]:
    """The metadata service, version 2 only."""
    if method == "PUT" and path == "/latest/api/token" and headers.get("x-aws-ec2-metadata-token-ttl-seconds"):
        return 200, instance.token.encode()
    if headers.get("x-aws-ec2-metadata-token") != instance.token:
        return 401, b"a token is needed"
    found = instance.about().get(path.removeprefix("/latest/meta-data/"))
    return (404, b"") if found is None else (200, found.encode())


def serve(address: str, answer: Callable[[str, str, dict[str, str], bytes], tuple[int, bytes]]) -> None:
    class Handler(BaseHTTPRequestHandler):
        def handle_one(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
            headers = {name.lower(): value for name, value in self.headers.items()}
            status, content = answer(self.command, urlsplit(self.path).path, headers, body)
            self.send_response(status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST = do_PUT = handle_one

        def log_message(self, format: str, *args: Any) -> None:
            pass

    host, _, port = address.rpartition(":")
    threading.Thread(target=ThreadingHTTPServer((host, int(port)), Handler).serve_forever, daemon=True).start()
