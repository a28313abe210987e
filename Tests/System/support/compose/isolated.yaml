# A controller of its own.
services:
  controller:
    image: apache/kafka:4.0.0
    environment: &common
      CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qg==
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: controller
      KAFKA_LISTENERS: CONTROLLER://:9093
  broker:
    image: apache/kafka:4.0.0
    depends_on: [controller]
    environment:
      <<: *common
      KAFKA_NODE_ID: 2
      KAFKA_PROCESS_ROLES: broker
      KAFKA_LISTENERS: PLAINTEXT://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:9092
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
    healthcheck:
      test: ["CMD", "/opt/kafka/bin/kafka-broker-api-versions.sh", "--bootstrap-server", "broker:9092"]
  kafka-init:
    image: apache/kafka:4.0.0
    working_dir: /opt/kafka/bin
    depends_on: {broker: {condition: service_healthy}}
    entrypoint: /bin/sh -c
    command: ["./kafka-topics.sh --create --topic a --bootstrap-server broker:9092 && ./kafka-topics.sh --create --topic b --bootstrap-server broker:9092"]
x-test: {brokers: "broker:9092", topics: [a, b]}
