#!/usr/bin/env bash
# Apache Kafka's jars in the layout of a distribution, as far as tests look into it: bench/kafka/kit.sh FOLDER [VERSION]
# Wanted: Java with Maven.
set -euo pipefail
kit=$(realpath -m "${1:?the folder to fill}")
version=${2:-}
cd "$(dirname "$0")"
pom=$(mktemp --suffix=.xml)
trap 'rm -f "$pom"' EXIT
sed "${version:+s/<version>[0-9.]*[.][0-9.]*</<version>$version</}" broker/pom.xml >"$pom"
# Several tests may start at once.
mkdir -p "$(dirname "$kit")"
exec 9>"$kit.lock"
flock 9
if ! cmp -s "$pom" "$kit/pom.xml"; then
    rm -rf "$kit"
    mkdir -p "$kit/bin"
    mvn -B -q -f "$pom" dependency:copy-dependencies -DoutputDirectory="$kit/libs"
    cat >"$kit/bin/kafka-run-class.sh" <<'RUN'
#!/bin/sh
here=$(dirname "$(dirname "$(realpath "$0")")")
exec java ${KAFKA_HEAP_OPTS:--Xmx256m} -cp "${CLASSPATH:+$CLASSPATH:}$here/libs/*" "$@"
RUN
    # Older versions have it in the broker's jar.
    configs=org.apache.kafka.tools.ConfigCommand
    grep -qaF "${configs//.//}.class" "$kit"/libs/kafka-tools-[0-9]*.jar || configs=kafka.admin.ConfigCommand
    for tool in topics=org.apache.kafka.tools.TopicCommand acls=org.apache.kafka.tools.AclCommand \
        "configs=$configs" groups=org.apache.kafka.tools.consumer.group.ConsumerGroupCommand; do
        # shellcheck disable=SC2016 # the script itself expands it
        printf '#!/bin/sh\nexec "$(dirname "$0")/kafka-run-class.sh" %s "$@"\n' "${tool#*=}" >"$kit/bin/kafka-${tool%%=*}.sh"
    done
    mv "$kit/bin/kafka-groups.sh" "$kit/bin/kafka-consumer-groups.sh"
    chmod +x "$kit"/bin/*.sh
    cp "$pom" "$kit/pom.xml"
fi
