"""Queues whose unacked messages and priority gaps need more offset ranges than one share state record holds (32,608)."""
import select
import struct

import pytest
from amqp_fixtures import amqp, make_amqp, method, opened  # noqa: F401
from disk_faults import FaultyDisk
from harness import until
from queues_fixtures import take
from share_groups import share_consumer

# ruff: noqa: F811
SIZES = [70_000, pytest.param(1_000_000, marks=pytest.mark.long)]
QUEUE = b"\x04jobs"


def frame(kind, payload):
    return struct.pack(">BHI", kind, 1, len(payload)) + payload + b"\xce"


class Client:
    """Uses the queue `jobs` over a raw socket, because client libraries are too slow for a million messages."""

    def __init__(self, broker):
        self.link = opened(broker)
        self.input = self.link.makefile("rb")

    def payload(self):
        return self.input.read(struct.unpack(">3xI", self.input.read(7))[0] + 1)[:-1]

    def expect(self, *wanted):
        while (found := struct.unpack_from(">HH", payload := self.payload())) != wanted:
            assert found not in [(10, 50), (20, 40), (60, 60), (60, 120)], payload
        return payload[4:]

    def call(self, class_id, method_id, fields):
        self.link.sendall(method(1, class_id, method_id, fields))
        return self.expect(class_id, method_id + 1)

    def declare(self, arguments=b"", passive=False):
        """Returns the number of ready messages."""
        fields = b"\0\0" + QUEUE + struct.pack(">BI", 1 if passive else 2, len(arguments)) + arguments
        return int.from_bytes(self.call(50, 10, fields)[-8:-4], "big")

    def publish(self, count):
        """Publishes the numbers below `count`. Odd ones have the higher priority."""
        self.call(85, 10, b"\0")
        heads = [method(1, 60, 40, b"\0\0\0" + QUEUE + b"\0") + frame(2, struct.pack(">HHQHBB", 60, 0, 7, 0x1800, 2, priority))
                 for priority in (0, 5)]
        for start in range(0, count, 5000):
            end = min(count, start + 5000)
            self.link.sendall(b"".join(heads[number % 2] + frame(3, b"%07d" % number) for number in range(start, end)))
            while int.from_bytes(self.expect(60, 80)[:8], "big") < end:
                pass

    def consume(self, numbers, prefetch=0):
        """Expects the messages with these numbers. Their delivery tags count from 1."""
        self.call(60, 10, struct.pack(">IHB", 0, prefetch, 0))
        self.call(60, 20, b"\0\0" + QUEUE + b"\x01c\0\0\0\0\0")
        for number in numbers:
            self.expect(60, 60)
            self.payload()
            assert int(self.payload()) == number

    def ack(self, tags):
        self.link.sendall(b"".join(method(1, 60, 80, struct.pack(">QB", tag, 0)) for tag in tags))

    def close_channel(self):
        """Requeues the unacked messages. The broker responds once the acknowledgements are stored."""
        self.call(20, 40, b"\0\xc8\0\0\0\0\0")


def kill_and_restart(broker):
    broker.kill()
    broker.log.unlink()
    broker.start()
    until(lambda: " started " in broker.log.read_text())
    return Client(broker)


@pytest.mark.parametrize("count", SIZES)
def test_only_the_unacked_half_is_redelivered_after_a_crash(amqp, count):
    client = Client(amqp)
    client.declare()
    client.publish(count)
    client.consume(range(count))
    client.ack(range(2, count + 1, 2))
    client.close_channel()

    client = kill_and_restart(amqp)
    client.consume(range(0, count, 2))
    assert client.declare(passive=True) == 0
    client.ack(range(count // 2, 0, -1))
    client.close_channel()
    assert kill_and_restart(amqp).declare(passive=True) == 0


def test_close_waits_longer_than_ten_seconds_for_many_acknowledgements(make_amqp, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path)
    broker = make_amqp(environment=disk.environment)
    client = Client(broker)
    client.declare()
    client.publish(200_000)
    client.consume(range(200_000))
    disk.syncs_hang = 1
    client.link.sendall(method(1, 60, 80, struct.pack(">QB", 0, 1)) + method(1, 20, 40, b"\0\xc8\0\0\0\0\0"))
    assert select.select([client.link], [], [], 12)[0] == []
    disk.syncs_hang = 0
    client.expect(20, 41)
    assert kill_and_restart(broker).declare(passive=True) == 0


@pytest.mark.parametrize("count", SIZES)
def test_methods_wait_for_a_large_requeue_and_purge(amqp, count):
    client = Client(amqp)
    client.declare()
    client.publish(count)
    client.consume(range(count))
    client.ack(range(2, count + 1, 2))
    client.link.close()
    client.input.close()

    client = Client(amqp)
    client.consume(range(0, count, 2))
    client.call(60, 30, b"\x01c\0")
    client.link.sendall(method(1, 60, 120, struct.pack(">QB", 0, 3)))
    assert int.from_bytes(client.call(50, 30, b"\0\0" + QUEUE + b"\0")) == count // 2
    assert kill_and_restart(amqp).declare(passive=True) == 0


@pytest.mark.parametrize("count", [24_000, SIZES[1]])
def test_priority_order_holds_in_a_large_backlog(amqp, count):
    client = Client(amqp)
    client.declare(b"\x0ex-max-priorityb\x0a")
    client.publish(count)
    client.consume([*range(1, count, 2), *range(0, count, 2)])


def test_unacked_amqp_messages_do_not_block_share_consumers(amqp):
    client = Client(amqp)
    client.declare()
    client.publish(20_001)
    client.consume(range(20_000), prefetch=20_000)
    worker = share_consumer(amqp.address, "queue.jobs", "queue.jobs")
    assert take(worker, 1) == ["0020000"]
    worker.close()
