#!/usr/bin/env bash
# Runs a Python script of this directory in a new network namespace, because the suites connect to fixed addresses.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
isolated=(unshare --net)
[ "$(id -u)" = 0 ] || isolated+=(--map-root-user)
if ! "${isolated[@]}" true; then
    echo "SKIP  the test suite of ${1%.py}: cannot create a network namespace"
    exit 0
fi
PYTHONPATH=$here/../.. exec "${isolated[@]}" sh -c 'ip link set lo up && exec "$@"' _ python3 -B "$here/$1" "${@:2}"
