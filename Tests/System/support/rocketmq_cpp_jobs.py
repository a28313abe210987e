"""Jobs for RocketMQ's C++ client, which PyPI's `rocketmq` bundles.

    rocketmq_cpp_jobs.py JOB NAME_SERVER ACCESS_KEY SECRET_KEY

Each job has a process of its own, because the library keeps global state and writes logs below HOME.
"""
import os
import sys
import traceback
import types

from harness import until
from rocketmq.client import Message, Producer, PullConsumer, PushConsumer

JOB, NAME_SERVER, ACCESS_KEY, SECRET_KEY = sys.argv[1:]
TOPIC = f"cpp-{JOB}"
# A client's destructor can crash while its threads run, so the process exits without destroying any.
CLIENTS = []


def configured(client):
    # Without a name server, the library asks a public host for one.
    client.set_namesrv_addr(NAME_SERVER)
    client.set_session_credentials(ACCESS_KEY, SECRET_KEY, "LOCAL")
    CLIENTS.append(client)
    return client


def message(body, tags="none", level=0, **properties):
    created = Message(TOPIC)
    created.set_body(body)
    created.set_tags(tags)
    if level:
        created.set_delay_time_level(level)
    for name, value in properties.items():
        created.set_property(name, value)
    return created


def consume(count, tags="*", orderly=False, handle=lambda _: None):
    """Starts a push consumer, and returns its first `count` messages."""
    received = []

    def on_message(delivered):
        # The library frees the message when this function returns.
        received.append(types.SimpleNamespace(
            body=delivered.body.decode(), topic=delivered.topic, id=delivered.id, retries=delivered.reconsume_times,
            city=delivered.get_property("city")))
        handle(received[-1])

    consumer = configured(PushConsumer(TOPIC, orderly=orderly))
    consumer.set_instance_name(f"consumer-{len(CLIENTS)}")
    consumer.set_thread_count(2)
    consumer.subscribe(TOPIC, on_message, tags)
    consumer.start()
    until(lambda: len(received) >= count, description=f"fewer than {count} messages arrived")
    return received[:count]


def sends(producer):
    sent = producer.send_sync(message("héllo 订单", city="杭州"))
    producer.send_sync(message("compressed" * 2000))
    producer.send_batch([message("first"), message("second")])
    producer.send_oneway(message("one-way"))
    producer.send_sync(message("delayed", level=1))
    received = {each.body: each for each in consume(6)}
    assert set(received) == {"héllo 订单", "compressed" * 2000, "first", "second", "one-way", "delayed"}, list(received)
    assert (received["héllo 订单"].id, received["héllo 订单"].city) == (sent.msg_id, "杭州".encode())


def ordered(producer):
    for number in range(30):
        producer.send_orderly(message(str(number), "skipped" if number % 5 == 0 else "wanted"), number % 2)
    numbers = [int(each.body) for each in consume(24, "wanted || other", orderly=True)]
    assert sorted(numbers, key=lambda number: number % 2) == [n for n in [*range(0, 30, 2), *range(1, 30, 2)] if n % 5], numbers


def retry(producer):
    def fail_once(delivered):
        if delivered.retries == 0:
            raise RuntimeError("the first attempt fails")

    producer.send_sync(message("bad"))
    received = consume(2, handle=fail_once)
    assert [(each.body, each.topic, each.retries) for each in received] == [("bad", TOPIC, 0), ("bad", TOPIC, 1)], received


def pull(producer):
    for number in range(6):
        producer.send_sync(message(str(number)))
    consumer = configured(PullConsumer(TOPIC))
    consumer.start()
    bodies = sorted(each.body for each in consumer.pull(TOPIC))
    assert bodies == [b"%d" % number for number in range(6)], bodies


def main():
    producer = configured(Producer("producers", timeout=60_000))
    producer.start()
    {job.__name__: job for job in (sends, ordered, retry, pull)}[JOB](producer)


try:
    main()
except Exception:
    traceback.print_exc()
    os._exit(1)
os._exit(0)
