# Three nodes with the cluster id of many examples, and a loop that makes topics.
x-kafka: &kafka
  image: apache/kafka:4.1.0
  environment: &common
    CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk
    KAFKA_PROCESS_ROLES: broker,controller
    KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
    KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
    KAFKA_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
    KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
services:
  kafka-1:
    <<: *kafka
    environment: {<<: *common, KAFKA_NODE_ID: 1, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-1:19092"}
  kafka-2:
    <<: *kafka
    environment: {<<: *common, KAFKA_NODE_ID: 2, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-2:19092"}
  kafka-3:
    <<: *kafka
    environment: {<<: *common, KAFKA_NODE_ID: 3, KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-3:19092"}
  init:
    image: apache/kafka:4.1.0
    depends_on: [kafka-1, kafka-2, kafka-3]
    entrypoint: ["/bin/bash", "-c"]
    command:
      - |
        until /opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka-1:19092 --list; do sleep 1; done
        for topic in orders payments; do
          # Two nodes answer before the third has registered.
          until /opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka-1:19092 --create --if-not-exists --topic "$$topic" \
            --replication-factor 3 --partitions 6 --config min.insync.replicas=2; do sleep 1; done
        done
x-test: {brokers: "kafka-1:19092,kafka-2:19092", topics: [orders, payments]}
