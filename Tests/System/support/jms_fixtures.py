"""Fixtures and helpers that the JMS tests share."""
import os
import re

import pytest
from harness import ROOT, free_port, until
from java_programs import QUICK_START, run_java
from openwire_client import NULL, queue, topic

PROGRAMS = ROOT / "Tests/System/jms/java"


@pytest.fixture
def make_jms(make_amqp):
    """Returns a factory that starts a broker with an OpenWire listener and an AMQP listener."""
    def make(*settings, scheme="tcp", **options):
        port = free_port()
        broker = make_amqp(f"martlet.openwire.listeners={scheme}://127.0.0.1:{port}", *settings, **options)
        until(lambda: "service=openwire" in broker.log.read_text(), 30)
        broker.jms_port, broker.jms_url = port, f"{scheme}://127.0.0.1:{port}"
        return broker
    return make


@pytest.fixture
def jms(make_jms):
    return make_jms()


def run_jobs(suites, *urls, **properties):
    """Runs the job suites in one JVM, checks that every job passes, and returns the number of jobs.

    `properties` are the system properties that JobRunner.java describes, without their prefix. MARTLET_JMS_WAIT shortens the
    milliseconds after which a failing job gives up.
    """
    if wait := os.environ.get("MARTLET_JMS_WAIT"):
        properties["wait"] = wait
    options = [*QUICK_START, *(f"-Djms.{name}={value}" for name, value in properties.items())]
    output = run_java(PROGRAMS / "JobRunner.java", ",".join(suites), *urls, options=options)
    count = int(re.search(r"^(\d+) passed, 0 failed$", output, re.MULTILINE)[1])
    assert count > 0
    return count


def manage_scheduler(client, action, reply_to=NULL, **properties):
    client.send(topic("ActiveMQ.Scheduler.Management"), reply_to=reply_to,
                properties={"AMQ_SCHEDULER_ACTION": action, **properties})


def take_all(client, name):
    """Consumes the messages that the queue has now."""
    client.send(name, "end")
    client.subscribe(name, prefetch=10_000)
    deliveries = []
    while not deliveries or deliveries[-1].text != "end":
        deliveries.append(client.receive())
        client.acknowledge(deliveries[-1])
    client.unsubscribe()
    client.deliveries.clear()
    return deliveries[:-1]


def scheduled(client, **properties):
    """Returns the sorted texts of the scheduled messages."""
    manage_scheduler(client, "BROWSE", queue("jobs-browsed"), **properties)
    return sorted(delivery.text for delivery in take_all(client, "jobs-browsed"))
