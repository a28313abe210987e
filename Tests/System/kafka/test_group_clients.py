"""Groups of real clients whose members come, leave, are killed and stand still: every record is delivered, no partition has two
readers at a time, and what was committed survives the kill of the broker.

All groups live through the same story at the same time, each with a topic of its own on one broker. Each member is a process
(group_member.py, or kcat)."""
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
from harness import FULL, SUPPORT, go_on, pause

PARTITIONS = 4
RECORDS = 200
VICTIMS = "BCDBCD" if FULL else "B"
SESSION_MS = 6000
PATIENCE = 240
SETTINGS = ["group.initial.rebalance.delay.ms=0", "group.consumer.min.heartbeat.interval.ms=100",
            "group.consumer.heartbeat.interval.ms=200", f"group.consumer.min.session.timeout.ms={SESSION_MS}",
            f"group.consumer.session.timeout.ms={SESSION_MS}", "group.consumer.assignment.interval.ms=0"]
MEMBER = SUPPORT / "group_member.py"

# A group is of one kind of client, or of several that agree on a strategy. With +static, members have instance ids.
GROUPS = [
    "confluent range", "confluent roundrobin", "confluent cooperative-sticky", "confluent range+static", "confluent consumer",
    "confluent consumer+static", "kafka-python range+static", "kafka-python roundrobin", "kafka-python sticky",
    "kafka-python cooperative-sticky", "aiokafka range+static", "aiokafka roundrobin", "aiokafka sticky", "kcat range",
    "kcat roundrobin", "kcat cooperative-sticky", "confluent,kafka-python,aiokafka,kcat range",
    "aiokafka,kafka-python roundrobin",
]


class Group:
    """The members of one group, what they have, and what they have read."""

    def __init__(self, broker, text):
        clients, strategy = text.split()
        self.text, self.broker = text, broker
        self.libraries = clients.split(",")
        self.strategy, _, self.static = strategy.partition("+")
        self.name = re.sub("[^a-z]", "-", text)
        self.news = threading.Condition()
        self.processes, self.owned, self.gone = {}, collections.defaultdict(set), set()
        self.values, self.conflicts, self.log = set(), [], []
        self.written = 0
        # The cooperative assignor of kafka-python believes a member that comes back and claims what another has by now.
        self.believes_claims = "kafka-python" in self.libraries and self.strategy == "cooperative-sticky"
        self.has_claims = False
        # One pipe for all, so that what one gives up is told before another takes it.
        reading, self.pipe = os.pipe()
        self.follow(reading)

    def follow(self, descriptor, name=None):
        threading.Thread(target=self.read, args=(open(descriptor, errors="replace"), name), daemon=True).start()

    def read(self, lines, name):
        for line in lines:
            with self.news:
                self.log.append(line)
                if name is None:
                    member, word, *rest = line.split()
                    self.take(member, word, rest, True)
                elif line.startswith("read "):
                    self.take(name, "read", line.split()[1:], False)
                elif found := re.search(r"rebalanced.*? (assign|revo)", line):
                    word = "assigned" if found[1] == "assign" else "revoked"
                    self.take(name, word, [",".join(re.findall(r"\[(\d+)\]", line)) or "-"], False)
                self.news.notify_all()

    def take(self, member, word, rest, is_ordered):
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

    # What befalls the group.

    def library(self, name):
        return self.libraries[(ord(name) - ord("A")) % len(self.libraries)]

    def start(self, name):
        library = self.library(name)
        instance = [f"instance-{name}"] if self.static else []
        if library == "kcat":
            # It writes through stdio: only its own lines are in order.
            command = ["kcat", "-b", self.broker.address, "-G", self.name, "-u", "-f", "read %p %s\\n",
                       "-X", "auto.offset.reset=earliest", "-X", f"session.timeout.ms={SESSION_MS}",
                       "-X", "heartbeat.interval.ms=200", "-X", "auto.commit.interval.ms=100",
                       "-X", f"partition.assignment.strategy={self.strategy}", self.name]
            # Records and what it says of the group come from two threads, and would be mixed within a line.
            pipes = [os.pipe(), os.pipe()]
            for reading, _ in pipes:
                self.follow(reading, name)
            (_, records), (_, words) = pipes
            self.processes[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=records, stderr=words)
            os.close(records)
            os.close(words)
            return
        with self.news:
            self.gone.discard(name)
        command = [sys.executable, MEMBER, library, self.strategy, self.broker.address, self.name, self.name, name, *instance]
        self.processes[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=self.pipe, stderr=subprocess.DEVNULL)

    def leave(self, name):
        self.processes[name].send_signal(signal.SIGTERM)
        self.processes[name].wait(PATIENCE)
        self.forget(name)

    def kill(self, name):
        self.processes[name].kill()
        self.processes[name].wait(PATIENCE)
        self.forget(name)

    def stall(self, name):
        pause(self.processes[name])
        self.forget(name)

    def go_on(self, name):
        with self.news:
            self.gone.discard(name)
            self.has_claims = self.believes_claims
        go_on(self.processes[name])

    def revive(self, name):
        """kcat ends with any error of its consumer, and one that stood still may meet one: it is started again then."""
        deadline = time.monotonic() + PATIENCE
        with self.news:
            while not self.owned.get(name) and self.processes[name].poll() is None and time.monotonic() < deadline:
                self.news.wait(0.2)
        if self.processes[name].poll() is not None:
            self.forget(name)
            self.start(name)

    def forget(self, name):
        with self.news:
            self.gone.add(name)
            self.owned.pop(name, None)

    def end(self):
        for process in self.processes.values():
            if process.poll() is None:
                process.kill()
                process.wait()
        os.close(self.pipe)

    # What must come of it.

    def write(self):
        errors = []
        producer = confluent_kafka.Producer({"bootstrap.servers": self.broker.address})
        for value in range(self.written, self.written + RECORDS):
            producer.produce(self.name, str(value).encode(), partition=value % PARTITIONS,
                             on_delivery=lambda error, _: errors.append(error) if error else None)
        assert producer.flush(PATIENCE) == 0 and not errors, errors[:3]
        self.written += RECORDS

    def expect(self, names):
        self.write()
        self.settle(names)

    def settle(self, names):
        """Everything is shared by these members, and everything that is written is read."""
        def is_so():
            shares = [self.owned[name] for name in names]
            return (all(shares) and sum(map(len, shares)) == PARTITIONS and set().union(*shares) == set(range(PARTITIONS))
                    and len(self.values) == self.written)

        with self.news:
            done = self.news.wait_for(is_so, PATIENCE)
            ended = [name for name in names if self.processes[name].poll() is not None]
            assert done, (f"{names}: {len(self.values)} of {self.written} read; {dict(self.owned)}; ended: {ended}\n"
                          + self.events())
            assert not self.conflicts, f"{self.conflicts}\n{self.events()}"

    def events(self):
        return "".join([line for line in self.log if " read " not in line and not line.startswith("read ")][-40:])

    def committed(self):
        reader = confluent_kafka.Consumer({"bootstrap.servers": self.broker.address, "group.id": self.name})
        wanted = [confluent_kafka.TopicPartition(self.name, number) for number in range(PARTITIONS)]
        found = [entry.offset for entry in reader.committed(wanted, timeout=PATIENCE)]
        reader.close()
        return found

    def live(self):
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
            self.go_on(victim)
            if self.library(victim) == "kcat":
                self.revive(victim)
            self.expect("BCD")

    def outlive_the_broker(self):
        for name in "BCD":
            if self.library(name) == "kcat":
                # It ends when it has lost all brokers.
                self.kill(name)
                self.start(name)
        self.expect("BCD")
        for index, name in enumerate("BCD"):
            if self.library(name) == "kcat":
                # If it ends during a rebalance, its librdkafka 2.0.2 sends the last commit after LeaveGroup, when it is no member.
                self.settle("BCD"[index:])
            self.leave(name)
        assert self.committed() == [self.written // PARTITIONS] * PARTITIONS


@pytest.mark.release
def test_members_come_go_die_and_stand_still(make_broker):
    broker = make_broker(*SETTINGS)
    groups = [Group(broker, text) for text in GROUPS]
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    for made in admin.create_topics([confluent_kafka.admin.NewTopic(group.name, PARTITIONS) for group in groups]).values():
        made.result(PATIENCE)
    failures = {}

    def each(act):
        """All groups at once; one that fails is left out of what follows."""
        with concurrent.futures.ThreadPoolExecutor(len(groups)) as pool:
            for group, done in [(group, pool.submit(act, group)) for group in groups if group.text not in failures]:
                if error := done.exception():
                    failures[group.text] = error

    try:
        each(Group.live)
        broker.kill()
        broker.start()
        each(Group.outlive_the_broker)
        before = {group.text: group.committed() for group in groups}
        broker.kill()
        broker.start()
        assert {group.text: group.committed() for group in groups} == before
    finally:
        for group in groups:
            group.end()
    if failures:
        pytest.fail("\n\n".join(f"{text}: {error}" for text, error in failures.items()))
