#!/usr/bin/env bash
# Downloads Kafka's jars from Maven Central. Some tests use them to let Kafka read batches that Highwater wrote. This needs
# java and mvn. Prints the directory of the jars, which is HIGHWATER_KAFKA_LIB or target/kafka-lib. The tests find
# target/kafka-lib without the variable. HIGHWATER_KAFKA_VERSION selects another version of Kafka.
#
#   tests/interop/kafka/fetch-jars.sh          Kafka's clients, broker and command-line tools
#   tests/interop/kafka/fetch-jars.sh tools    also the file connectors, MirrorMaker and Kafka Streams, in another directory: its name ends
#                                      in -tools, because these jars are much larger

set -euo pipefail
kafka_version=${HIGHWATER_KAFKA_VERSION:-4.2.0}
log4j_version=2.24.3
root=$(cd "$(dirname "$0")/../../.." && pwd)
lib=${HIGHWATER_KAFKA_LIB:-$root/target/kafka-lib}
artifacts=(kafka_2.13 kafka-tools)
case ${1:-} in
  '') ;;
  tools)
    lib=${lib%/}-tools
    artifacts+=(connect-file connect-mirror kafka-streams)
    ;;
  *)
    echo "unknown set of jars: $1" >&2
    exit 2
    ;;
esac

if [ -e "$lib/kafka-clients-$kafka_version.jar" ]; then
  echo "$lib"
  exit 0
fi
if [ -e "$lib" ]; then
  echo "$lib exists, but without Kafka $kafka_version: remove it first" >&2
  exit 1
fi
for tool in java mvn; do
  command -v "$tool" > /dev/null || { echo "$tool is not installed" >&2; exit 1; }
done

mkdir -p "$(dirname "$lib")"
work=$(mktemp -d "$lib.XXXXXX")
trap 'rm -rf "$work"' EXIT
cat > "$work/pom.xml" <<POM
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>highwater</groupId>
  <artifactId>kafka-lib</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
$(printf "    <dependency><groupId>org.apache.kafka</groupId><artifactId>%s</artifactId><version>$kafka_version</version></dependency>\n" "${artifacts[@]}")
    <dependency><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-slf4j-impl</artifactId><version>$log4j_version</version></dependency>
    <dependency><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-core</artifactId><version>$log4j_version</version></dependency>
  </dependencies>
</project>
POM
mvn -q -B -f "$work/pom.xml" dependency:copy-dependencies -DoutputDirectory="$work/lib" >&2
mv "$work/lib" "$lib"
echo "$lib"
