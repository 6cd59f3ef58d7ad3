#!/usr/bin/env bash
# kafka-go's own tests against Esker, or against Apache Kafka for comparison:
#   bench/kafka/kafka-go-tests.sh esker target/release/esker [pattern of go test -run]
#   bench/kafka/kafka-go-tests.sh kafka [pattern]
#   bench/kafka/kafka-go-tests.sh compare          what passed on Kafka and not on Esker, from the last run of each
# Part of `.ci/run --long`. A run takes some ten minutes, and the tests know no other broker than localhost:9092, so that nothing else
# may listen there. Everything is kept below target/kafka-go. Wanted: Go, and for Apache Kafka Java with Maven.
set -euo pipefail
version=v0.4.50
what=${1:?esker ESKER, kafka or compare}
shift
esker=none
if [ "$what" = esker ]; then
    esker=$(realpath "${1:?give the esker program}")
    shift
fi
cd "$(dirname "$0")"
folder=${ESKER_KAFKA_GO:-$(realpath ../..)/target/kafka-go}
mkdir -p "$folder"

if [ "$what" != compare ] && [ ! -f "$folder/$version/go.mod" ]; then
    source=$(cd "$folder" && go mod download -json "github.com/segmentio/kafka-go@$version" | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')
    cp -r "$source" "$folder/$version"
    chmod -R u+w "$folder/$version"
    (cd "$folder/$version" && go mod tidy)
fi
if [ "$what" = kafka ]; then
    ./kit.sh "$folder/kafka"
fi
exec python3 kafka_go_tests.py "$what" --esker "$esker" --folder "$folder" --version "$version" --run "${1:-.}"
