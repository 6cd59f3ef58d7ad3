#!/usr/bin/env bash
# Tiered storage against Azurite, Microsoft's emulator of Azure Blob Storage: checks a container, offloads to it and restores from it.
#   bench/stores/azure.sh [path of esker]
# Installs Azurite below target/; needs Node.js with npm.
set -euo pipefail
cd "$(dirname "$0")/../.."

esker=${1:-target/release/esker}
folder=$(realpath -m "${CARGO_TARGET_DIR:-target}/azurite")
azurite=$folder/node_modules/.bin/azurite-blob
if [ ! -x "$azurite" ] && ! npm install --silent --no-save --prefix "$folder" azurite@3.35.0; then
    echo "SKIP  bench/stores/azure.sh: Azurite can't be installed"
    exit 0
fi

work=$(mktemp -d)
port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
AZURE_STORAGE_ACCOUNT_KEY=$(head -c 32 /dev/urandom | base64)
export AZURE_STORAGE_ACCOUNT_KEY
endpoint=http://127.0.0.1:$port/esker
AZURITE_ACCOUNTS=esker:$AZURE_STORAGE_ACCOUNT_KEY "$azurite" --blobHost 127.0.0.1 --blobPort "$port" --location "$work" \
    --disableTelemetry --skipApiVersionCheck --silent >"$work/log" 2>&1 &
server=$!
trap 'kill -KILL "$server" 2>/dev/null; rm -rf "$work"' EXIT
for _ in $(seq 300); do
    grep -q 'successfully listens' "$work/log" && break
    kill -0 "$server" 2>/dev/null || { cat "$work/log" >&2; exit 1; }
    sleep 0.2
done

# `esker bucket setup` creates S3 buckets only. This is a Create Container request, signed with the shared key.
python3 - "$endpoint" <<'PYTHON'
import base64, email.utils, hmac, os, sys, urllib.request
headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2021-08-06"}
signed = "PUT" + "\n" * 12 + "".join(f"{name}:{value}\n" for name, value in headers.items()) + "/esker/esker/history\nrestype:container"
signature = hmac.digest(base64.b64decode(os.environ["AZURE_STORAGE_ACCOUNT_KEY"]), signed.encode(), "sha256")
headers["Authorization"] = "SharedKey esker:" + base64.b64encode(signature).decode()
request = urllib.request.Request(sys.argv[1] + "/history?restype=container", method="PUT", headers=headers)
urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30)
PYTHON

url="az://history/some/prefix?account=esker&endpoint=$endpoint"
"$esker" bucket check "$url"
PYTHONPATH=bench python3 -B bench/stores/round_trip.py "$esker" "$url"
