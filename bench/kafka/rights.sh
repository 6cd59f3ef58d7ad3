#!/usr/bin/env bash
# Compares Esker's decisions on who may do what with those of Kafka's own authorizer: bench/kafka/rights.sh [SEED [SETS [QUESTIONS]]]
# 2,000 random sets of rules and 50 questions about each, if nothing else is said. Wanted: a Java compiler with Maven.
set -euo pipefail
cd "$(dirname "$0")"
folder=${ESKER_KAFKA_CLIENTS:-$(realpath ../..)/target/kafka-clients}/rights
mkdir -p "$folder"
if ! cmp -s broker/pom.xml "$folder/pom.xml"; then
    rm -rf "$folder/libs"
    mvn -B -q -f broker/pom.xml dependency:copy-dependencies -DoutputDirectory="$folder/libs"
    cp broker/pom.xml "$folder/"
fi
javac -cp "$folder/libs/*" -d "$folder" rights/Decide.java
java -cp "$folder/libs/*:$folder" Decide "${1:-1}" "${2:-2000}" "${3:-50}" >"$folder/decided.txt"
ESKER_RIGHTS=$folder/decided.txt cargo test --release -p esker-metadata-core --test it rights:: -- --nocapture
