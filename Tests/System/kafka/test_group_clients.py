"""Consumer groups of real clients whose members join, leave, are killed and are paused.

Every record is delivered, no partition has two owners at once, and committed offsets survive killing the broker.

All groups run the same scenario concurrently on one broker, each with its own topic. Each member is a separate process
(group_member.py or kcat).
"""
import collections
import concurrent.futures
import os
import re
import signal
import subprocess
import sys
import threading
import time

import confluent_kafka
import confluent_kafka.admin
import pytest
from harness import FULL, SUPPORT, resume_process, pause

PARTITIONS = 4
RECORDS = 200
VICTIMS = "BCDBCD" if FULL else "B"
SESSION_MS = 6000
TIMEOUT = 240
SETTINGS = ["group.initial.rebalance.delay.ms=0", "group.consumer.min.heartbeat.interval.ms=100",
            "group.consumer.heartbeat.interval.ms=200", f"group.consumer.min.session.timeout.ms={SESSION_MS}",
            f"group.consumer.session.timeout.ms={SESSION_MS}", "group.consumer.assignment.interval.ms=0"]
MEMBER = SUPPORT / "group_member.py"

# A group uses one client library, or several with a common assignment strategy. With +static, members have instance
# IDs.
GROUPS = [
    "confluent range", "confluent roundrobin", "confluent cooperative-sticky", "confluent range+static", "confluent consumer",
    "confluent consumer+static", "kafka-python range+static", "kafka-python roundrobin", "kafka-python sticky",
    "kafka-python cooperative-sticky", "aiokafka range+static", "aiokafka roundrobin", "aiokafka sticky", "kcat range",
    "kcat roundrobin", "kcat cooperative-sticky", "confluent,kafka-python,aiokafka,kcat range",
    "aiokafka,kafka-python roundrobin",
]


class Group:
    """The members of one group, their assignments, and the records they have consumed."""

    def __init__(self, broker, text):
        clients, strategy = text.split()
        self.text, self.broker = text, broker
        self.libraries = clients.split(",")
        self.strategy, _, self.static = strategy.partition("+")
        self.name = re.sub("[^a-z]", "-", text)
        self.changed = threading.Condition()
        self.processes, self.owned, self.gone = {}, collections.defaultdict(set), set()
        self.values, self.conflicts, self.log = set(), [], []
        self.written = 0
        # kafka-python's cooperative assignor trusts a returning member that claims partitions since assigned to another
        # member.
        self.trusts_claims = "kafka-python" in self.libraries and self.strategy == "cooperative-sticky"
        self.has_claims = False
        # All members share one pipe, so a revocation is reported before the partition's next assignment.
        reading, self.pipe = os.pipe()
        self.follow(reading)

    def follow(self, descriptor, name=None):
        threading.Thread(target=self.read, args=(open(descriptor, errors="replace"), name), daemon=True).start()

    def read(self, lines, name):
        for line in lines:
            with self.changed:
                self.log.append(line)
                if name is None:
                    member, word, *rest = line.split()
                    self.record_event(member, word, rest, True)
                elif line.startswith("read "):
                    self.record_event(name, "read", line.split()[1:], False)
                elif found := re.search(r"rebalanced.*? (assign|revo)", line):
                    word = "assigned" if found[1] == "assign" else "revoked"
                    self.record_event(name, word, [",".join(re.findall(r"\[(\d+)\]", line)) or "-"], False)
                self.changed.notify_all()

    def record_event(self, member, word, rest, is_ordered):
        if word == "read":
            self.values.add(int(rest[1]))
        elif word in ("assigned", "revoked"):
            partitions = set() if rest[0] == "-" else {int(number) for number in rest[0].split(",")}
            if word == "revoked":
                self.owned[member] -= partitions
                return
            for other, theirs in self.owned.items():
                if is_ordered and not self.has_claims and other != member and other not in self.gone and theirs & partitions:
                    self.conflicts.append(f"{member} takes {theirs & partitions} that {other} has")
            self.owned[member] |= partitions

    # Membership changes and faults

    def library(self, name):
        return self.libraries[(ord(name) - ord("A")) % len(self.libraries)]

    def start(self, name):
        library = self.library(name)
        instance = [f"instance-{name}"] if self.static else []
        if library == "kcat":
            # kcat writes through stdio, so its lines are ordered only relative to each other.
            command = ["kcat", "-b", self.broker.address, "-G", self.name, "-u", "-f", "read %p %s\\n",
                       "-X", "auto.offset.reset=earliest", "-X", f"session.timeout.ms={SESSION_MS}",
                       "-X", "heartbeat.interval.ms=200", "-X", "auto.commit.interval.ms=100",
                       "-X", f"partition.assignment.strategy={self.strategy}", self.name]
            # Records and rebalance messages come from two threads and would interleave within a line on a shared pipe.
            pipes = [os.pipe(), os.pipe()]
            for reading, _ in pipes:
                self.follow(reading, name)
            (_, records), (_, args) = pipes
            self.processes[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=records, stderr=args)
            os.close(records)
            os.close(args)
            return
        with self.changed:
            self.gone.discard(name)
        command = [sys.executable, MEMBER, library, self.strategy, self.broker.address, self.name, self.name, name, *instance]
        self.processes[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=self.pipe, stderr=subprocess.DEVNULL)

    def leave(self, name):
        self.processes[name].send_signal(signal.SIGTERM)
        self.processes[name].wait(TIMEOUT)
        self.forget(name)

    def kill(self, name):
        self.processes[name].kill()
        self.processes[name].wait(TIMEOUT)
        self.forget(name)

    def stall(self, name):
        pause(self.processes[name])
        self.forget(name)

    def resume(self, name):
        with self.changed:
            self.gone.discard(name)
            self.has_claims = self.trusts_claims
        resume_process(self.processes[name])

    def restart_if_exited(self, name):
        """Restarts kcat if it has exited. It exits on any consumer error, which may occur after a pause."""
        deadline = time.monotonic() + TIMEOUT
        with self.changed:
            while not self.owned.get(name) and self.processes[name].poll() is None and time.monotonic() < deadline:
                self.changed.wait(0.2)
        if self.processes[name].poll() is not None:
            self.forget(name)
            self.start(name)

    def forget(self, name):
        with self.changed:
            self.gone.add(name)
            self.owned.pop(name, None)

    def end(self):
        for process in self.processes.values():
            if process.poll() is None:
                process.kill()
                process.wait()
        os.close(self.pipe)

    # Expected results

    def write(self):
        errors = []
        producer = confluent_kafka.Producer({"bootstrap.servers": self.broker.address})
        for value in range(self.written, self.written + RECORDS):
            producer.produce(self.name, str(value).encode(), partition=value % PARTITIONS,
                             on_delivery=lambda error, _: errors.append(error) if error else None)
        assert producer.flush(TIMEOUT) == 0 and not errors, errors[:3]
        self.written += RECORDS

    def expect(self, names):
        self.write()
        self.settle(names)

    def settle(self, names):
        """Waits until these members own all partitions between them and every produced record has been consumed."""
        def is_settled():
            shares = [self.owned[name] for name in names]
            return (all(shares) and sum(map(len, shares)) == PARTITIONS and set().union(*shares) == set(range(PARTITIONS))
                    and len(self.values) == self.written)

        with self.changed:
            done = self.changed.wait_for(is_settled, TIMEOUT)
            ended = [name for name in names if self.processes[name].poll() is not None]
            assert done, (f"{names}: {len(self.values)} of {self.written} read; {dict(self.owned)}; ended: {ended}\n"
                          + self.events())
            assert not self.conflicts, f"{self.conflicts}\n{self.events()}"

    def events(self):
        return "".join([line for line in self.log if " read " not in line and not line.startswith("read ")][-40:])

    def committed(self):
        reader = confluent_kafka.Consumer({"bootstrap.servers": self.broker.address, "group.id": self.name})
        wanted = [confluent_kafka.TopicPartition(self.name, number) for number in range(PARTITIONS)]
        found = [entry.offset for entry in reader.committed(wanted, timeout=TIMEOUT)]
        reader.close()
        return found

    def run_membership_changes(self):
        self.start("A")
        self.start("B")
        self.expect("AB")
        self.start("C")
        self.start("D")
        self.expect("ABCD")
        self.leave("A")
        self.expect("BCD")
        for victim in VICTIMS:
            others = "BCD".replace(victim, "")
            self.kill(victim)
            self.expect(others)
            self.start(victim)
            self.expect("BCD")
            self.stall(victim)
            self.expect(others)
            self.resume(victim)
            if self.library(victim) == "kcat":
                self.restart_if_exited(victim)
            self.expect("BCD")

    def check_after_broker_restart(self):
        for name in "BCD":
            if self.library(name) == "kcat":
                # kcat exits when all brokers are down.
                self.kill(name)
                self.start(name)
        self.expect("BCD")
        for index, name in enumerate("BCD"):
            if self.library(name) == "kcat":
                # If kcat exits during a rebalance, librdkafka 2.0.2 sends its final commit after LeaveGroup, when it is
                # no longer a member.
                self.settle("BCD"[index:])
            self.leave(name)
        assert self.committed() == [self.written // PARTITIONS] * PARTITIONS


@pytest.mark.long
def test_groups_survive_members_joining_leaving_crashing_and_pausing(make_broker):
    broker = make_broker(*SETTINGS)
    groups = [Group(broker, text) for text in GROUPS]
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    for created in admin.create_topics([confluent_kafka.admin.NewTopic(group.name, PARTITIONS) for group in groups]).values():
        created.result(TIMEOUT)
    failures = {}

    def for_each_group(act):
        """Runs `act` on all groups concurrently. A group that fails is skipped in later steps."""
        with concurrent.futures.ThreadPoolExecutor(len(groups)) as pool:
            for group, done in [(group, pool.submit(act, group)) for group in groups if group.text not in failures]:
                if error := done.exception():
                    failures[group.text] = error

    try:
        for_each_group(Group.run_membership_changes)
        broker.kill()
        broker.start()
        for_each_group(Group.check_after_broker_restart)
        before = {group.text: group.committed() for group in groups}
        broker.kill()
        broker.start()
        assert {group.text: group.committed() for group in groups} == before
    finally:
        for group in groups:
            group.end()
    if failures:
        pytest.fail("\n\n".join(f"{text}: {error}" for text, error in failures.items()))
