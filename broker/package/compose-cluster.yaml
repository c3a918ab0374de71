# Three brokers. Services in this file connect to weir-0:29092, weir-1:29092 and weir-2:29092; clients on the host connect to
# localhost:9092, 9093 and 9094.
#
#   export WEIR_CLUSTER_SECRET=$(openssl rand -base64 32)
#   docker compose -f broker/package/compose-cluster.yaml up -d --wait
#
# Build the image first, with compose.yaml or `broker/package/image.py`.
name: weir-cluster

x-broker: &broker
  image: weir
  secrets: [cluster]
  stop_grace_period: 15s
  restart: unless-stopped

x-settings: &settings
  KAFKA_CONTROLLER_QUORUM_VOTERS: 0@weir-0:29093,1@weir-1:29093,2@weir-2:29093
  KAFKA_WEIR_CLUSTER_SECRET_FILE: /run/secrets/cluster
  KAFKA_LISTENERS: INSIDE://:29092,OUTSIDE://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  # For tools run inside a container, where localhost does not reach the other brokers.
  WEIR_BOOTSTRAP: weir-0:29092,weir-1:29092,weir-2:29092

services:
  weir-0:
    <<: *broker
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["data-0:/var/lib/weir"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: "0"
      KAFKA_ADVERTISED_LISTENERS: INSIDE://weir-0:29092,OUTSIDE://localhost:9092
  weir-1:
    <<: *broker
    ports: ["127.0.0.1:9093:9092"]
    volumes: ["data-1:/var/lib/weir"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: INSIDE://weir-1:29092,OUTSIDE://localhost:9093
  weir-2:
    <<: *broker
    ports: ["127.0.0.1:9094:9092"]
    volumes: ["data-2:/var/lib/weir"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: INSIDE://weir-2:29092,OUTSIDE://localhost:9094

secrets:
  cluster:
    environment: WEIR_CLUSTER_SECRET

volumes:
  data-0:
  data-1:
  data-2:
