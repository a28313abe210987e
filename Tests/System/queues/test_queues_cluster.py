"""Queues on three nodes keep their guarantees when their leaders fail."""
import subprocess

from clusters import LoopbackCluster
from command_line import martlet
from harness import until
from queues_fixtures import WorkerProcess, counts, dead_letters, kcat, lines, take
from share_groups import SETTINGS, share_consumer


def test_expiry_limits_and_single_active_consumer_survive_leader_failover(tmp_path):
    cluster = LoopbackCluster(tmp_path, has_links=False)
    for node in cluster.nodes:
        node.settings |= dict(setting.split("=") for setting in [*SETTINGS, "share.coordinator.state.topic.num.partitions=3"])
    cluster.start()

    def replace_leader(name):
        cluster.settle()
        victim = cluster.leader(f"queue.{name}")
        victim.kill()
        until(lambda: cluster.leader(f"queue.{name}") is not victim)
        victim.start()

    try:
        for name, *options in [("prices", "--dead-letters", "--max-records", "5"),
                               ("full", "--max-records", "5", "--overflow", "reject"), ("jobs", "--single-active")]:
            martlet(cluster, "queue", "create", name, "-r", "3", *options)
        kcat(cluster, "queue.prices", lines(range(8)), "-H", "martlet-ttl=4s")
        replace_leader("prices")
        until(lambda: {value for value, _ in dead_letters(cluster, "dlq.queue.prices")} == set(map(str, range(8))))

        martlet(cluster, "queue", "publish", "full", input=lines(range(5)))
        replace_leader("full")
        waiting = subprocess.Popen(["kcat", "-P", "-b", cluster.servers, "-t", "queue.full"], stdin=subprocess.PIPE, text=True)
        waiting.stdin.write("5\n")
        waiting.stdin.close()
        assert martlet(cluster, "queue", "publish", "full", "--timeout", "2s", input="x\n", check=False).returncode != 0
        until(lambda: counts(cluster, "full")[0] == 5)
        consumer = share_consumer(cluster.servers, "queue.full", "queue.full")
        assert sorted(set(take(consumer, 6))) == list("012345") and waiting.wait(60) == 0
        consumer.close()

        with WorkerProcess(cluster.servers) as first, WorkerProcess(cluster.servers) as second:
            for part in range(2):
                martlet(cluster, "queue", "publish", "jobs", input=lines(f"{part}.{number}" for number in range(50)))
                until(lambda part=part: any(f"{part}.49" in worker.lines for worker in (first, second)))
                until(lambda: counts(cluster)[:2] == (0, 0))
                if part == 0:
                    assert sorted([len(set(first.lines)), len(set(second.lines))]) == [0, 50]
                    replace_leader("jobs")
            until(lambda: len(set(first.lines + second.lines)) == 100)
    finally:
        cluster.end()
