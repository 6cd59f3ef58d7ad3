#!/usr/bin/env bash
# librdkafka's own tests against Esker, or against Apache Kafka for comparison:
#   bench/kafka/librdkafka-tests.sh esker target/release/esker [options of librdkafka_tests.py run]
#   bench/kafka/librdkafka-tests.sh kafka [options]
#   bench/kafka/librdkafka-tests.sh source         builds the library alone, and says where it is
#   bench/kafka/librdkafka-tests.sh table          what all runs so far gave, as the table of gateway/KAFKA-TESTS.md
# Part of `.ci/run --long`. The list takes about a quarter of an hour. Everything is built below target/librdkafka, outside the
# repository's own build. Wanted: what librdkafka.sh says, g++, RapidJSON with headers, and Java with Maven (Apache Kafka, and its
# console tools, which some tests call).
set -euo pipefail
what=${1:?esker ESKER, kafka, source or table}
shift
esker=none
if [ "$what" = esker ]; then
    esker=$(realpath "${1:?give the esker program}")
    shift
fi
cd "$(dirname "$0")"
folder=${ESKER_LIBRDKAFKA:-$(realpath ../..)/target/librdkafka}
mkdir -p "$folder/results"

if [ "$what" = table ]; then
    exec python3 librdkafka_tests.py table "$folder"/results "$@"
fi

library=$(./librdkafka.sh "$folder")
if [ "$what" = source ]; then
    echo "$library"
    exit
fi
if [ ! -x "$library/tests/test-runner" ]; then
    (
        cd "$library"
        nice -n 10 make -j2 -C src-cpp
        nice -n 10 make -j2 -C tests test-runner CPPFLAGS="-g -O1 -fPIC -I$PWD/src"
    ) >"$folder/build-tests.log" 2>&1 || {
        tail -20 "$folder/build-tests.log" >&2
        exit 1
    }
fi

# 0077_compaction makes a topic that Kafka 4's own tool refuses: ESKER_KAFKA_TOOLS=3.9.1 takes the tools of another version.
kit=$folder/kafka${ESKER_KAFKA_TOOLS:-}
./kit.sh "$kit" "${ESKER_KAFKA_TOOLS:-}"

exec nice -n 10 python3 librdkafka_tests.py run --broker "$what" --esker "$esker" --kit "$kit" \
    --tests "$library/tests" --results "$folder/results" "$@"
