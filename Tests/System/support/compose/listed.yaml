# Variables as a list, a name of the container that differs from that of the service, and two listeners.
services:
  broker:
    image: "apache/kafka:3.9.1"
    container_name: my-kafka
    hostname: my-kafka
    environment:
      - KAFKA_NODE_ID=1
      - KAFKA_PROCESS_ROLES=broker,controller
      - KAFKA_LISTENERS=PLAINTEXT://my-kafka:29092,CONTROLLER://my-kafka:29093,PLAINTEXT_HOST://0.0.0.0:9092
      - KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://my-kafka:29092,PLAINTEXT_HOST://localhost:9092
      - KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      - KAFKA_CONTROLLER_QUORUM_VOTERS=1@my-kafka:29093
      - KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
      - KAFKA_AUTO_CREATE_TOPICS_ENABLE=false
      - CLUSTER_ID=abc
    healthcheck:
      test: ["CMD-SHELL", "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list || exit 1"]
  topics:
    image: "apache/kafka:3.9.1"
    depends_on:
      broker:
        condition: service_healthy
    command: >
      sh -c "/opt/kafka/bin/kafka-topics.sh --create --topic events --partitions 1 --replication-factor 1
      --bootstrap-server my-kafka:29092 &&
      echo ready | /opt/kafka/bin/kafka-console-producer.sh --topic events --bootstrap-server my-kafka:29092"
x-test: {brokers: "my-kafka:29092", topics: [events]}
