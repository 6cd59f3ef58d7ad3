"""Fills Secrets as cert-manager does, from the Certificates of a chart, by openssl."""

import subprocess
from pathlib import Path
from typing import Any

CONFIG = """[req]
distinguished_name = subject
x509_extensions = extensions
[subject]
[extensions]
basicConstraints = critical,CA:{authority}
keyUsage = critical,{usage}
{more}"""


def issue(objects: list[dict[str, Any]], folder: Path) -> dict[str, dict[str, str]]:
    """Returns the Secrets by name. CAs are issued first, because they sign the others."""
    secrets = {}
    wanted = [made["spec"] for made in objects if made["kind"] == "Certificate"]
    issuers = {made["metadata"]["name"]: made["spec"] for made in objects if made["kind"] == "Issuer"}
    for spec in sorted(wanted, key=lambda spec: not spec.get("isCA", False)):
        name, issuer = spec["secretName"], issuers[spec["issuerRef"]["name"]]
        made = folder / name
        options = []
        if "ca" in issuer:
            signer = folder / issuer["ca"]["secretName"]
            options = ["-CA", f"{signer}.crt", "-CAkey", f"{signer}.key"]
        more = ""
        if not spec.get("isCA"):
            names = [f"URI:{uri}" for uri in spec["uris"]] + [f"DNS:{host}" for host in spec.get("dnsNames", [])]
            usages = {"server auth": "serverAuth", "client auth": "clientAuth"}
            extended = ",".join(usages[usage] for usage in spec["usages"] if usage in usages)
            more = f"subjectAltName = critical,{','.join(names)}\nextendedKeyUsage = {extended}\n"
        usage = "keyCertSign,cRLSign" if spec.get("isCA") else "digitalSignature"
        config = CONFIG.format(authority=str(spec.get("isCA", False)).upper(), usage=usage, more=more)
        made.with_suffix(".cnf").write_text(config)
        subject = f"/CN={spec['commonName']}" if "commonName" in spec else "/"
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "90", "-subj", subject,
             "-config", made.with_suffix(".cnf"), "-keyout", f"{made}.key", "-out", f"{made}.crt", *options],
            check=True, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )
        signer = folder / issuer["ca"]["secretName"] if "ca" in issuer else made
        files = {"tls.crt": f"{made}.crt", "tls.key": f"{made}.key", "ca.crt": f"{signer}.crt"}
        secrets[name] = {key: Path(path).read_text() for key, path in files.items()}
    return secrets
