"""Mirrors in metrics, alerts, `cluster health`, `doctor` and the reports about transactions and consumer lag."""
import json
import subprocess
import time

import pytest
import yaml
from admin_listener import SETTING, admin_port, send_request
from harness import ROOT, until
from kafka_helpers import begin_transaction, create_topic, offset_range, produce, run, send
from mirror_fixtures import SETTINGS, Mirror, module_broker, overtake


@pytest.fixture
def source(make_broker):
    return make_broker(*SETTINGS)


@pytest.fixture
def target(tmp_path_factory):
    """A broker with its own log, from which `admin_port` reads the port."""
    yield from module_broker(tmp_path_factory, "target", SETTING)


def metrics(broker, prefix="martlet_mirror_"):
    """Returns the samples whose names begin with `prefix`, keyed by the rest of the name and the labels."""
    lines = send_request(admin_port(broker), "/metrics")[2].decode().splitlines()
    samples = [line.removeprefix(prefix).rpartition(" ") for line in lines if line.startswith(prefix)]
    return {series: float(value) for series, _, value in samples}


def wait_for_metric(broker, series, condition):
    until(lambda: condition(metrics(broker).get(series, -1)) or time.sleep(0.1), 60, series)


def health(broker, *args):
    result = run(broker, "cluster", "health", "-o", "json", *args, code=None)
    report = json.loads(result.stdout)
    assert report["code"] == result.returncode
    return report


def kinds(problems):
    return sorted({problem["kind"] for problem in problems})


def test_metrics_show_lag_and_pauses_and_exist_only_with_a_mirror(source, target):
    create_topic(source, "orders", partitions=3)
    produce(source, "orders", range(10))
    assert metrics(target) == {}
    mirror = Mirror(target, "old").create(source, "orders").wait_until_caught_up("orders")
    found = metrics(target)
    assert found['partitions{mirror="old",state="copying"}'] == 3 and found['copied_bytes_total{mirror="old"}'] > 100
    assert found['lag_records{mirror="old",topic="orders",phase="copying"}'] == 0
    assert found['failures{mirror="old"}'] == found['paused{mirror="old"}'] == 0
    assert health(target) == {"healthy": True, "code": 0, "problems": [], "warnings": []}

    mirror.run("pause")
    for partition in (0, 1):
        produce(source, "orders", range(4), partition)
    wait_for_metric(target, 'lag_records{mirror="old",topic="orders",phase="paused"}', lambda records: records == 8)
    found = metrics(target)
    assert found['lag_seconds{mirror="old",topic="orders",phase="paused"}'] > 0
    assert found['partitions{mirror="old",state="paused"}'] == 3 and found['paused{mirror="old"}'] == 1
    assert health(target)["healthy"]

    run(target, "topic", "delete", "orders", "-y")
    mirror.run("delete", "-y")
    until(lambda: metrics(target) == {})


def test_stopped_partitions_are_problems_but_do_not_block_a_restart(source, target):
    create_topic(source, "orders", partitions=2)
    mirror = Mirror(target, "old").create(source, "orders")
    overtake(source, mirror, "orders", partitions=[0, 1])
    wait_for_metric(target, 'stopped_partitions{mirror="old",reason="overtaken"}', lambda count: count == 2)
    assert metrics(target)['partitions{mirror="old",state="stopped"}'] == 2

    report = health(target)
    [problem] = report["problems"]
    assert (report["code"], problem["kind"], problem["partitions"]) == (10, "mirror-stopped", ["orders-0", "orders-1"])
    assert "2 partitions" in problem["text"]
    for partition, problem in enumerate(health(target, "--all")["problems"]):
        assert problem["text"] == (
            f"mirror old has stopped copying orders-{partition}: the source deleted offsets 3 to 7 before they were copied "
            "(overtaken); accept the gap with martlet mirror resume old orders --skip")
    assert "mirror old has stopped copying" in run(target, "doctor", code=1)

    target.stop()
    target.log.write_text("")
    target.start()
    until(lambda: send_request(admin_port(target), "/healthz/ready")[0] == 200)
    report = health(target, "--wait", "60s", "--ignore-mirrors")
    assert report["healthy"] and kinds(report["warnings"]) == ["mirror-stopped"]

    # The gap becomes an empty batch at the end of the log. A group that has read every record before it has no lag.
    run(target, "group", "reset", "readers", "orders", "--to", "3", "--execute")
    mirror.run("resume", "--skip")
    mirror.wait_until_caught_up()
    assert offset_range(target, "orders") == (0, 8)
    assert health(target, "--wait", "60s") == {"healthy": True, "code": 0, "problems": [], "warnings": []}
    assert metrics(target, "martlet_group_lag_records") == {'{group="readers",topic="orders"}': 0}
    assert json.loads(run(target, "group", "describe", "readers", "--sample", "0", "-o", "json"))[0]["lag"] == 0


def test_unreachable_source_is_a_problem_unless_the_mirror_is_paused(source, target):
    create_topic(source, "orders")
    mirror = Mirror(target, "old").create(source, "orders").wait_until_caught_up("orders")
    source.kill()
    wait_for_metric(target, 'partitions{mirror="old",state="retrying"}', lambda count: count == 1)
    assert metrics(target)['failures{mirror="old"}'] > 0
    report = until(lambda: (found := health(target)) and len(kinds(found["problems"])) == 2 and found)
    assert report["code"] == 10 and kinds(report["problems"]) == ["mirror-failing", "mirror-retrying"]
    assert all("check that the source is running" in problem["text"] for problem in report["problems"])
    assert send_request(admin_port(target), "/healthz/ready")[0] == 200

    mirror.run("pause")
    report = health(target)
    assert report["healthy"] and "mirror-failing" in kinds(report["warnings"])


def test_held_settings_are_only_a_warning(source, target):
    create_topic(source, "orders")
    Mirror(target, "old").create(source, "orders").wait_until_caught_up("orders")
    run(source, "topic", "set", "orders", "retention.ms=1h")
    [warning] = until(lambda: health(target)["warnings"])
    assert warning["kind"] == "mirror-warning" and "retention.ms=3600000" in warning["text"]
    assert "--accept-settings" in warning["text"]
    assert health(target)["healthy"]


def test_open_transaction_of_the_source_is_not_reported_as_hanging(source, target):
    create_topic(source, "orders")
    client = begin_transaction(source)
    send(client, "orders", ["open"], timestamp=int(time.time() * 1000) - 3_600_000)
    assert kinds(health(source)["warnings"]) == ["late-transaction"]
    Mirror(target, "old").create(source, "orders").wait_until_caught_up("orders")
    assert offset_range(target, "orders") == (0, 1)
    assert metrics(target, "martlet_late_transactions") == {"": 0}
    assert json.loads(run(target, "transaction", "find-hanging", "-o", "json") or "[]") == []


@pytest.mark.release
@pytest.mark.parametrize("paused", [0, 1])
def test_alerts_fire_unless_the_mirror_is_paused(tmp_path, paused):
    rules = ROOT / "Docs/monitoring/martlet-alerts.yaml"
    labels = 'job="martlet",instance="a",mirror="old"'
    series = {
        f'martlet_mirror_stopped_partitions{{{labels},reason="diverged"}}': 2,
        f'martlet_mirror_stopped_partitions{{{labels},reason="stale"}}': 0,
        f"martlet_mirror_failures{{{labels}}}": 1,
        f'martlet_mirror_lag_seconds{{{labels},topic="orders",phase="{"paused" if paused else "copying"}"}}': 900,
        f"martlet_mirror_paused{{{labels}}}": paused}
    firing = [] if paused else ["MartletMirrorStopped", "MartletMirrorFailing", "MartletMirrorBehind"]
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": [str(rules)], "tests": [{
        "interval": "1m",
        "input_series": [{"series": name, "values": f"{value}+0x20"} for name, value in series.items()],
        "promql_expr_test": [{
            "expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "15m",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in firing]}]}]}))
    subprocess.run([ROOT / ".venv/prometheus/usr/bin/promtool", "test", "rules", tmp_path / "test.yaml"], check=True)
