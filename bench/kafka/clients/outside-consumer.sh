#!/usr/bin/env bash
# Builds the consumer example as a user would: in a new project outside the checkout, against the git URL of this
# repository, without its lock file and profiles. Then the consumer shares a group with librdkafka through rebalances and
# a killed gateway.
#
#   bench/kafka/clients/outside-consumer.sh ESKER
#
# The dependency is the commit HEAD, without uncommitted changes.
set -euo pipefail
esker=$(realpath "${1:?usage: outside-consumer.sh ESKER}")
root=$(realpath "$(dirname "$0")/../../..")
example=$root/gateway/client/examples/consume.rs
[ "$(wc -l <"$example")" -le 30 ] || { echo "$example has more than 30 lines" >&2; exit 1; }

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
cargo new --quiet --vcs none consumer
cd consumer
cp "$example" src/main.rs
cargo add --quiet esker-client --git "file://$root" --rev "$(git -C "$root" rev-parse HEAD)"
cargo add --quiet tokio --features macros,rt-multi-thread,signal
cargo build --quiet --target-dir "$folder/target"

ESKER_RUST_CONSUMER=$folder/target/debug/consumer \
    "$root/bench/kafka/run" "$esker" --cluster --only rust | tee "$folder/log"
grep -q '^ok  *the Rust consumer shares a group' "$folder/log" || { echo "the scenario did not run" >&2; exit 1; }
