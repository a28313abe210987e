# The configuration in a file of one's own.
services:
  kafka:
    image: apache/kafka:latest
    volumes: ["./config:/mnt/shared/config:ro"]
    healthcheck:
      test: nc -z localhost 9092 || /opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list
  setup:
    image: apache/kafka:latest
    depends_on: {kafka: {condition: service_healthy}}
    command:
      - /opt/kafka/bin/kafka-topics.sh
      - --bootstrap-server=kafka:9092
      - --create
      - --topic=logs
      - --config=cleanup.policy=compact
x-test: {brokers: "kafka:9092", topics: [logs]}
