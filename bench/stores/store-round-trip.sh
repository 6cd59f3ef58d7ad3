#!/usr/bin/env bash
# Offloads a topic to an empty object store, reads it directly from there, kills the broker, restores from the store alone and compares.
#   bench/store-round-trip.sh ESKER URL
set -euo pipefail
esker=$(realpath "${1:?give the esker binary}") url=${2:?give the URL of an empty bucket or prefix}
work=$(mktemp -d) broker=
stop() {
    [ -z "$broker" ] || { kill -KILL "$broker" && wait "$broker"; } 2>/dev/null || true
    broker=
}
finish() {
    local status=$?
    stop
    [ "$status" = 0 ] || tail -n 20 "$work/log" >&2
    rm -rf "$work"
}
trap finish EXIT

eventually() { # description, command...
    local what=$1
    shift
    for _ in $(seq 600); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.2
    done
    echo "FAIL  $what: not within two minutes" >&2
    exit 1
}
start() { # data directory
    ESKER_SERVER=$(python3 -c 'import socket; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(("127.0.0.1", 0)); print("%s:%d" % s.getsockname())')
    export ESKER_SERVER ESKER_CA=$1/tls/ca.pem
    "$esker" standalone --data "$1" --object-store "$url" --quic "$ESKER_SERVER" --kafka 127.0.0.1:0 --http 127.0.0.1:0 \
        --set gateway.objects.share-wait=1s >>"$work/log" 2>&1 &
    broker=$!
    eventually "the broker starts" "$esker" topic list
}
reads_all() { "$esker" consume history --from earliest --max 12000 "$@" | cmp - "$work/records"; }
is_offloaded() { "$esker" recover --from "$url" --dry-run | grep '^history/0 *0\.\.12000 '; }

# 12,000 records of 1,000 bytes.
head -c 9000000 /dev/urandom | base64 -w 1000 >"$work/records"
start "$work/first"
"$esker" topic create history --partitions 1 --config segment.ms=2000
"$esker" produce history --file "$work/records"
eventually "all records are offloaded" is_offloaded
reads_all --bucket "$url"
stop

"$esker" recover --from "$url" --data "$work/second" --give-up-bookies
start "$work/second"
reads_all
echo "PASS  offload, direct read and restore"
