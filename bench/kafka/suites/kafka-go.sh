#!/usr/bin/env bash
# kafka-go's own tests: `bench/kafka/suites/kafka-go.sh ESKER|kafka [--only REGEX]`; --help lists the options.
# Requires Python 3.11, Go, iproute2 and, for Apache Kafka, Java with Maven. Builds below target/kafka-go.
set -euo pipefail
version=v0.4.50
here=$(dirname "$(realpath "$0")")
target=$(realpath "$here/../../..")/target
folder=${ESKER_KAFKA_GO:-$target/kafka-go} kit=${ESKER_KAFKA_CLIENTS:-$target/kafka-clients}/console
if ! command -v go >/dev/null; then
    echo "SKIP  the test suite of kafka-go: Go is not installed"
    exit 0
fi
mkdir -p "$folder"
(
    flock 9
    ! cmp -s "$here/kafka-go.sh" "$folder/$version/built" || exit 0
    cd "$folder"
    rm -rf "$version"
    cp -r "$(go mod download -json "github.com/segmentio/kafka-go@$version" | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')" "$version"
    chmod -R u+w "$version"
    cd "$version"
    # Two faults of the tests: a helper calls a nil function, and a test that shares two partitions creates three.
    sed -i -e '/^func getOffsets/,/^}/s/conn, err :=/cg.config.Timeout = time.Minute; cg.config.connect = makeConnect(cg.config); &/' \
        -e '/"consumer group rebalance",/{n;s/3/2/}' reader_test.go
    go mod tidy
    for package in . ./compress ./topics; do go test -vet=off -c -o "$package/suite.test" "$package"; done
    cp "$here/kafka-go.sh" built
) 9>"$folder/lock"
[ "${1:-}" != kafka ] || "$here/../kit.sh" "$kit"
exec "$here/isolated.sh" kafka_go.py --source "$folder/$version" --kit "$kit" --logs "$folder/logs" "$@"
