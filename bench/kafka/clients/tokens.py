"""An identity provider of the smallest kind: one key, and tokens that openssl signs with it."""

import base64
import json
import os
import shutil
import subprocess
import time

ISSUER, AUDIENCE = "https://id.example.com", "esker"


def encoded(part: bytes) -> str:
    return base64.urlsafe_b64encode(part).rstrip(b"=").decode()


class Provider:
    def __init__(self, folder: str) -> None:
        self.key = os.path.join(folder, "provider.key")
        self.keys = os.path.join(folder, "provider.json")
        self.there = shutil.which("openssl") is not None
        public: list[dict[str, str]] = []
        if self.there:
            self.openssl("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", self.key)
            modulus = self.openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().strip().split("=")[1]
            public = [{"kty": "RSA", "kid": "one", "alg": "RS256", "n": encoded(bytes.fromhex(modulus)), "e": "AQAB"}]
        with open(self.keys, "w") as out:
            json.dump({"keys": public}, out)

    def openssl(self, *arguments: str, given: bytes = b"") -> bytes:
        return subprocess.run(["openssl", *arguments], input=given, capture_output=True, check=True).stdout

    def token(self, name: str, lasts: int = 300) -> str:
        """Good for so many seconds."""
        claims = {"sub": name, "iss": ISSUER, "aud": AUDIENCE, "exp": int(time.time()) + lasts}
        head = {"alg": "RS256", "kid": "one"}
        message = ".".join(encoded(json.dumps(part).encode()) for part in (head, claims))
        signature = self.openssl("dgst", "-sha256", "-sign", self.key, given=message.encode())
        return f"{message}.{encoded(signature)}"
