#!/usr/bin/env bash
# librdkafka's own tests: `bench/kafka/suites/librdkafka.sh ESKER|kafka [--protocol consumer]`; --help lists the options.
# Requires what ../librdkafka.sh does, and Python 3.11, g++, RapidJSON, iproute2 and Java with Maven. Builds below target/librdkafka.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
target=$(realpath "$here/../../..")/target
folder=${ESKER_LIBRDKAFKA:-$target/librdkafka} kit=${ESKER_KAFKA_CLIENTS:-$target/kafka-clients}/console
old_tools=3.9.1
mkdir -p "$folder"
exec 9>"$folder/lock"
flock 9
library=$("$here/../librdkafka.sh" "$folder")
if [ ! -x "$library/tests/test-runner" ]; then
    {
        make -j2 -C "$library/src-cpp" CPPFLAGS="-fPIC -I$library/src" &&
            make -j2 -C "$library/tests" test-runner CPPFLAGS="-fPIC -I$library/src"
    } >"$folder/build-tests.log" 2>&1 || {
        tail -20 "$folder/build-tests.log" >&2
        exit 1
    }
fi
"$here/../kit.sh" "$kit"
"$here/../kit.sh" "$kit-$old_tools" "$old_tools"
exec 9>&-
exec "$here/isolated.sh" librdkafka.py --source "$library" --kit "$kit" --old-kit "$kit-$old_tools" --logs "$folder/logs" "$@"
