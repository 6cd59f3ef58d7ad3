"""The Terraform module for AWS without a cloud: the provider's own checks, the module's tests, and what its instances would be told."""

import base64
import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

from hosts import skip

MODULE = Path(__file__).resolve().parent.parent / "terraform/aws"
# From conda-forge, which has Terraform's provider for AWS in the layout of a mirror.
PACKAGES = ("terraform", "terraform-provider-aws=6")

# Volumes, interfaces and addresses as they are here; else as a small cluster of the module.
RENDERED = """
mock_provider "aws" {{
  source = "./tests/mocks"
{overrides}}}

run "rendered" {{
  variables {{
    name     = "prod"
    package  = {{ file = "{package}" }}
    vpc_cidr = "127.0.0.0/16"
    login    = ["scram-sha-512"]
    kafka_tls = true
    metadata = {{ nodes = 1 }}
    gateways = {{ min = 1, max = 4 }}
    settings = {{ ESKER_GATEWAY__TAIL_CACHE = "64MiB" }}
  }}
}}
"""
OVERRIDE = """  override_resource {{
    target = {target}
    values = {{ {values} }}
  }}
"""


class Terraform:
    """A copy of the module in `folder`, with the provider."""

    def __init__(self, folder: Path) -> None:
        self.module = folder / "module"
        self.program = shutil.which("terraform")
        shutil.rmtree(self.module, ignore_errors=True)
        shutil.copytree(MODULE, self.module, ignore=shutil.ignore_patterns(".terraform*", "*.tfstate*"))
        # Nothing here has a way to a cloud, or asks whether there is a newer Terraform.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "TF_"))}
        self.environment |= {"CHECKPOINT_DISABLE": "1", "TF_CLI_CONFIG_FILE": str(folder / "terraform.rc")}
        self.provider(folder / "terraform")

    def provider(self, to: Path) -> None:
        settings = ""
        if manager := shutil.which("micromamba"):
            if not (to / "plugins").is_dir():
                wanted = PACKAGES if self.program is None else PACKAGES[1:]
                create = [manager, "create", "--yes", "--prefix", str(to), "--channel", "conda-forge", *wanted]
                subprocess.run(create, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            if (to / "plugins").is_dir():
                settings = f'provider_installation {{\n  filesystem_mirror {{ path = "{to}/plugins" }}\n}}\n'
            self.program = self.program or shutil.which("terraform", path=to / "bin")
        if self.program is None:
            skip("there is neither terraform nor micromamba to install it")
        Path(self.environment["TF_CLI_CONFIG_FILE"]).write_text(settings)
        done = self("init", "-input=false", check=False)
        if done.returncode != 0:
            assert not settings and "Failed to query available provider packages" in done.stderr, done.stderr
            skip("terraform finds no provider for AWS: neither its registry nor conda-forge can be reached")

    def __call__(self, *words: str, check: bool = True, folder: str = ".") -> subprocess.CompletedProcess[str]:
        command = [str(self.program), f"-chdir={self.module / folder}", *words]
        done = subprocess.run(command, env=self.environment, capture_output=True, text=True)
        if check and done.returncode != 0:
            raise RuntimeError(f"terraform {' '.join(words)} failed:\n{done.stdout}{done.stderr}")
        return done

    def render(self, addresses: dict[str, str], package: Path) -> dict[str, Any]:
        """Checks the module's form and runs its tests. Gives of each machine its user data and its rights, and the module's outputs,
        where nodes have the volumes vol-NAME and `addresses`."""
        self("fmt", "-check", "-recursive", "-diff")
        overrides = ""
        for name, address in addresses.items():
            card = f'id = "eni-{name}", private_ip = "{address}"'
            overrides += OVERRIDE.format(target=f'aws_network_interface.node["{name}"]', values=card)
            overrides += OVERRIDE.format(target=f'aws_ebs_volume.node["{name}"]', values=f'id = "vol-{name}"')
        (self.module / "tests/rendered.tftest.hcl").write_text(RENDERED.format(overrides=overrides, package=package))
        done = self("test", "-json", "-verbose", check=False)
        told = [json.loads(line) for line in done.stdout.splitlines()]
        if done.returncode != 0:
            raise RuntimeError("\n".join(event["@message"] for event in told if event["@level"] == "error") or done.stderr)
        told = [event for event in told if event.get("@testrun") == "rendered"]
        state = next(event["test_state"] for event in told if event["type"] == "test_state")
        found: dict[str, Any] = {"machines": {}, "outputs": {name: output["value"] for name, output in state["outputs"].items()}}
        for resource in state["root_module"]["resources"]:
            kind, name, values = resource["type"], resource.get("index"), resource["values"]
            machine = found["machines"].setdefault(name, {}) if kind in ("aws_launch_template", "aws_iam_role_policy") else {}
            if kind == "aws_launch_template":
                machine["user_data"] = base64.b64decode(values["user_data"]).decode()
            elif kind == "aws_iam_role_policy":
                machine["policy"] = json.loads(values["policy"])
            elif kind == "aws_autoscaling_lifecycle_hook":
                found["launch_hook"] = values["name"]
            elif resource["address"] == "aws_autoscaling_group.gateways":
                found["termination_hook"] = values["initial_lifecycle_hook"][0]["name"]
            elif resource["address"] == "aws_ssm_parameter.release":
                found["release"] = json.loads(values["value"])
        return found
