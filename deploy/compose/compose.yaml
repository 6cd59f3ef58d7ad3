# A whole cluster on one machine: 3 metadata nodes, 3 bookies, 2 gateways, an S3 store, Prometheus. To try things out, and to develop
# against; one disk has all copies. deploy/docs/install/compose.md says how to start it.

name: esker

x-node: &node
  image: ${ESKER_IMAGE:-esker}
  restart: unless-stopped
  # A gateway hands its partitions over first.
  stop_grace_period: 60s

# The store knows these.
x-keys: &keys
  AWS_ACCESS_KEY_ID: esker
  AWS_SECRET_ACCESS_KEY: esker-store

x-settings: &settings
  <<: *keys
  ESKER_NODE__HTTP: 0.0.0.0:8080
  ESKER_NODE__TLS__CA: /certificates/tls/ca.pem

# They end before those that they need.
x-after-metadata: &after-metadata [metadata-1, metadata-2, metadata-3]
x-after-bookies: &after-bookies [bookie-1, bookie-2, bookie-3]

x-metadata: &metadata
  <<: *settings
  ESKER_METADATA__LISTEN: 0.0.0.0:4441
  ESKER_METADATA__DATA_DIR: /var/lib/esker/metadata
  ESKER_METADATA__OBJECTS__URL: &bucket s3://esker/main?endpoint=http://store:8333&path_style=true

x-bookie: &bookie
  <<: *settings
  ESKER_NODE__METADATA: &quorum '["metadata-1:4441", "metadata-2:4441", "metadata-3:4441"]'
  ESKER_BOOKIE__LISTEN: 0.0.0.0:4451
  ESKER_BOOKIE__DATA_DIR: /var/lib/esker/bookie
  # They share a disk.
  ESKER_BOOKIE__DISK__BUDGET: 10GiB

x-gateway: &gateway
  <<: *settings
  ESKER_NODE__METADATA: *quorum
  ESKER_GATEWAY__INTERNAL__LISTEN: 0.0.0.0:4434
  ESKER_GATEWAY__LISTENERS__NETWORK__LISTEN: 0.0.0.0:19092
  ESKER_GATEWAY__OBJECTS__URL: *bucket

services:
  metadata-1:
    <<: *node
    command: [metadata]
    environment:
      <<: *metadata
      ESKER_METADATA__NODE_NAME: metadata-1
      ESKER_METADATA__ADVERTISED: metadata-1:4441
      ESKER_NODE__TLS__CERT: /certificates/tls/metadata-1.pem
      ESKER_NODE__TLS__KEY: /certificates/tls/metadata-1.key
    volumes: [metadata-1:/var/lib/esker, certificates:/certificates:ro]
  metadata-2:
    <<: *node
    command: [metadata]
    environment:
      <<: *metadata
      ESKER_METADATA__NODE_NAME: metadata-2
      ESKER_METADATA__ADVERTISED: metadata-2:4441
      ESKER_NODE__TLS__CERT: /certificates/tls/metadata-2.pem
      ESKER_NODE__TLS__KEY: /certificates/tls/metadata-2.key
    volumes: [metadata-2:/var/lib/esker, certificates:/certificates:ro]
  metadata-3:
    <<: *node
    command: [metadata]
    environment:
      <<: *metadata
      ESKER_METADATA__NODE_NAME: metadata-3
      ESKER_METADATA__ADVERTISED: metadata-3:4441
      ESKER_NODE__TLS__CERT: /certificates/tls/metadata-3.pem
      ESKER_NODE__TLS__KEY: /certificates/tls/metadata-3.key
    volumes: [metadata-3:/var/lib/esker, certificates:/certificates:ro]

  # The cluster's birth. Each start finds that it is there already.
  birth:
    <<: *node
    command:
      - cluster
      - init
      - --if-needed
      - --voters=metadata-1=metadata-1:4441,metadata-2=metadata-2:4441,metadata-3=metadata-3:4441
    restart: on-failure
    # Here is ./tls with the authority: the administrator's certificate is made now.
    volumes: [certificates:/var/lib/esker]

  bookie-1:
    <<: *node
    command: [bookie]
    environment:
      <<: *bookie
      ESKER_BOOKIE__NODE_NAME: bookie-1
      ESKER_BOOKIE__ADVERTISED: bookie-1:4451
      ESKER_NODE__TLS__CERT: /certificates/tls/bookie-1.pem
      ESKER_NODE__TLS__KEY: /certificates/tls/bookie-1.key
    volumes: [bookie-1:/var/lib/esker, certificates:/certificates:ro]
    depends_on: *after-metadata
  bookie-2:
    <<: *node
    command: [bookie]
    environment:
      <<: *bookie
      ESKER_BOOKIE__NODE_NAME: bookie-2
      ESKER_BOOKIE__ADVERTISED: bookie-2:4451
      ESKER_NODE__TLS__CERT: /certificates/tls/bookie-2.pem
      ESKER_NODE__TLS__KEY: /certificates/tls/bookie-2.key
    volumes: [bookie-2:/var/lib/esker, certificates:/certificates:ro]
    depends_on: *after-metadata
  bookie-3:
    <<: *node
    command: [bookie]
    environment:
      <<: *bookie
      ESKER_BOOKIE__NODE_NAME: bookie-3
      ESKER_BOOKIE__ADVERTISED: bookie-3:4451
      ESKER_NODE__TLS__CERT: /certificates/tls/bookie-3.pem
      ESKER_NODE__TLS__KEY: /certificates/tls/bookie-3.key
    volumes: [bookie-3:/var/lib/esker, certificates:/certificates:ro]
    depends_on: *after-metadata

  # Esker's clients are told gateway-1:4433 and gateway-2:4435, wherever they are: on this machine /etc/hosts leads these names to
  # 127.0.0.1. Kafka's come to localhost:9092 and :9093, or from containers of this network to gateway-1:19092 and gateway-2:19092.
  gateway-1:
    <<: *node
    command: [gateway]
    environment:
      <<: *gateway
      ESKER_GATEWAY__NODE_NAME: gateway-1
      ESKER_GATEWAY__INTERNAL__ADVERTISED: gateway-1:4434
      ESKER_GATEWAY__QUIC__LISTEN: 0.0.0.0:4433
      ESKER_GATEWAY__QUIC__ADVERTISED: '["gateway-1:4433"]'
      ESKER_GATEWAY__QUIC__CERT: /certificates/tls/gateway-1.pem
      ESKER_GATEWAY__QUIC__KEY: /certificates/tls/gateway-1.key
      ESKER_GATEWAY__KAFKA__LISTEN: 0.0.0.0:9092
      ESKER_GATEWAY__KAFKA__ADVERTISED: localhost:9092
      ESKER_GATEWAY__LISTENERS__NETWORK__ADVERTISED: gateway-1:19092
      ESKER_NODE__TLS__CERT: /certificates/tls/gateway-1.pem
      ESKER_NODE__TLS__KEY: /certificates/tls/gateway-1.key
    volumes: [certificates:/certificates:ro]
    depends_on: *after-bookies
    ports: ["127.0.0.1:4433:4433/udp", "127.0.0.1:9092:9092"]
  gateway-2:
    <<: *node
    command: [gateway]
    environment:
      <<: *gateway
      ESKER_GATEWAY__NODE_NAME: gateway-2
      ESKER_GATEWAY__INTERNAL__ADVERTISED: gateway-2:4434
      ESKER_GATEWAY__QUIC__LISTEN: 0.0.0.0:4435
      ESKER_GATEWAY__QUIC__ADVERTISED: '["gateway-2:4435"]'
      ESKER_GATEWAY__QUIC__CERT: /certificates/tls/gateway-2.pem
      ESKER_GATEWAY__QUIC__KEY: /certificates/tls/gateway-2.key
      ESKER_GATEWAY__KAFKA__LISTEN: 0.0.0.0:9093
      ESKER_GATEWAY__KAFKA__ADVERTISED: localhost:9093
      ESKER_GATEWAY__LISTENERS__NETWORK__ADVERTISED: gateway-2:19092
      ESKER_NODE__TLS__CERT: /certificates/tls/gateway-2.pem
      ESKER_NODE__TLS__KEY: /certificates/tls/gateway-2.key
    volumes: [certificates:/certificates:ro]
    depends_on: *after-bookies
    ports: ["127.0.0.1:4435:4435/udp", "127.0.0.1:9093:9093"]

  store:
    image: chrislusf/seaweedfs:4.18
    command: [server, -s3]
    restart: unless-stopped
    environment: *keys
    volumes: [store:/data]
  # Makes the bucket, and looks at it again with each start.
  bucket:
    <<: *node
    command: [bucket, setup, *bucket]
    restart: on-failure
    environment: *keys

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    configs: [{ source: nodes, target: /etc/prometheus/nodes.yml }]
    volumes:
      - ../alerts/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../alerts/rules.yml:/etc/prometheus/rules.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]

  # Any command: docker compose run --rm esker topic list
  esker:
    <<: *node
    profiles: [commands]
    restart: "no"
    environment:
      <<: *keys
      ESKER_SERVER: gateway-1:4433,gateway-2:4435
      ESKER_METADATA: metadata-1:4441,metadata-2:4441,metadata-3:4441
    volumes: [certificates:/var/lib/esker]

configs:
  nodes:
    content: |
      - labels: {job: esker-metadata, cluster: main}
        targets: ["metadata-1:8080", "metadata-2:8080", "metadata-3:8080"]
      - labels: {job: esker-bookie, cluster: main}
        targets: ["bookie-1:8080", "bookie-2:8080", "bookie-3:8080"]
      - labels: {job: esker-gateway, cluster: main}
        targets: ["gateway-1:8080", "gateway-2:8080"]

volumes:
  # Made by the service `esker`: the authority in tls/, and all nodes' certificates.
  certificates:
  metadata-1:
  metadata-2:
  metadata-3:
  bookie-1:
  bookie-2:
  bookie-3:
  store:
  prometheus:
