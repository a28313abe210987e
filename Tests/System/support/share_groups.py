"""Helpers for share group tests. When run as a script, this is a consumer that acquires records and never acknowledges them."""
import sys

from confluent_kafka import Producer, ShareConsumer

# Members receive their assignments immediately, and acquisition locks can be short.
SETTINGS = [
    "group.share.min.heartbeat.interval.ms=100", "group.share.heartbeat.interval.ms=200", "group.share.assignment.interval.ms=0",
    "group.share.min.record.lock.duration.ms=1000",
]
# Locks and sessions that outlast any test: a record that reaches another worker was released, and did not time out.
NO_TIMEOUTS = [
    f"group.share.{bound}{name}.ms=3600000" for bound in ("", "max.") for name in ("record.lock.duration", "session.timeout")]


def produce(address, topic, count, per_batch=10, **fields):
    """Produces consecutive numbers from 0. Batches are small because the broker delivers whole batches to share consumers."""
    errors = []
    producer = Producer({"bootstrap.servers": address, "batch.num.messages": per_batch, "linger.ms": 5})
    for number in range(count):
        producer.produce(topic, str(number), partition=0, on_delivery=lambda e, m: errors.append(e) if e else None, **fields)
        producer.poll(0)
    assert producer.flush(60) == 0 and not errors, errors[:3]


def share_consumer(address, group, topic, **settings):
    consumer = ShareConsumer({"bootstrap.servers": address, "group.id": group, "log_level": 3,
                              "share.acknowledgement.mode": "explicit", "max.poll.records": 10,
                              **{name.replace("_", "."): value for name, value in settings.items()}})
    consumer.subscribe([topic])
    return consumer


if __name__ == "__main__":
    idler = share_consumer(*sys.argv[1:4])
    while not (taken := [message.value().decode() for message in idler.poll(1) if message.error() is None]):
        pass
    print(*taken, flush=True)
    sys.stdin.read()
