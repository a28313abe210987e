"""A growth case for work that piles up while a broker runs, such as leaked callbacks. It needs the JDK of the JMS benchmark.

The simulator cannot find such a leak if it takes a race between threads within one event-loop iteration.
"""
import contextlib
import shutil

import jms
from amqp_brokers import Brokers
from growth_case import Case, SingleLoopBroker
from measuring import free_port


def cost_after_load(program: str, seconds: int) -> dict[str, float]:
    """Independent senders make the sync threads advance the high watermark while the event loop is busy."""
    jms.compile_programs()
    port = free_port()
    with (SingleLoopBroker(program, f"martlet.openwire.listeners=tcp://127.0.0.1:{port}") as broker,
          contextlib.closing(jms.LoadGenerator()) as load):
        node = Brokers(port, [broker.process.pid])
        load.run(node, seconds)
        before = broker.cpu_seconds()
        report = load.run(node, jms.LOAD_SECONDS, jms.RATE)
        return {"CPU µs per message afterward": (broker.cpu_seconds() - before) / report["count"] * 1e6}


CASES = [Case("uptime of a queue", "seconds at full speed", 3, cost_after_load)] if shutil.which("javac") else []
