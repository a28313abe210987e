"""The work of the record commands does not depend on batch sizes, and their fast paths agree with the general ones."""
import json
import pathlib
import re
import shutil
import subprocess
import time

import pytest
from command_line import run_martlet
from group_commands_fixtures import cluster, martlet  # noqa: F401
from harness import BINARY
from kafka_helpers import batches


def run(cluster, *args, data=None):
    return run_martlet(*args, "-b", cluster.address, check=False, input=data, text=False)


def bytes_read(cluster):
    """Includes the bytes that the broker sends from files."""
    return int(pathlib.Path(f"/proc/{cluster.process.pid}/io").read_text().split()[1])


@pytest.mark.production_build
def test_instructions_per_record(cluster, tmp_path):
    if not shutil.which("valgrind"):
        pytest.skip("needs valgrind")
    # Valgrind cannot always read the debug information.
    program = tmp_path / "stripped"
    subprocess.run(["strip", "-o", program, BINARY], check=True)

    def instructions(*args, data=""):
        command = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={tmp_path}/profile", program, *args, "--timeout", "120s"]
        result = subprocess.run([*command, "-b", cluster.address], input=data.encode(), capture_output=True, check=True)
        return int(re.search(rb"Collected : (\d+)", result.stderr)[1])

    values = [f"GET /items/{number} 200 Mozilla/5.0 (X11; Linux x86_64) checkout-service" for number in range(30_000)]
    for topic, partitions in (("one", 1), ("many", 50), ("objects", 1)):
        martlet(cluster, "topic", "create", topic, "--partitions", str(partitions))
    lines = instructions("produce", "one", data="\n".join(values))
    assert instructions("produce", "many", data="\n".join(values)) < 1.5 * lines
    objects = "\n".join(json.dumps({"key": "user", "value": value}) for value in values)
    assert instructions("produce", "objects", "--input", "json", data=objects) < 4 * lines
    template = instructions("consume", "objects", "-e", "-f", r"%t %p %o %T %k %s\n")
    assert instructions("consume", "objects", "-e", "-o", "json") < 2 * template


def test_lag_times_and_offsets_do_not_read_whole_batches(cluster):
    partitions, count, start = 6, 800, int(time.time() * 1000) - 1_000_000
    martlet(cluster, "topic", "create", "t", "--partitions", str(partitions))
    # One command per partition: beyond its first MiB of read-ahead, the producer may send a batch before it is full.
    for partition in range(partitions):
        lines = [json.dumps({"partition": partition, "timestamp": start, "value": "x" * 1000})] * count
        martlet(cluster, "produce", "t", "--input", "json", "--batch-size", "1000000", "--linger", "20s", input="\n".join(lines))
        assert [batch.count for batch in batches(cluster, "t", partition)] == [count]
    martlet(cluster, "group", "reset", "g", "t", "--to-offset", str(count // 2), "--execute")
    before, started = bytes_read(cluster), time.time()
    report = json.loads(martlet(cluster, "offsets", "-g", "g", "--sample", "10ms", "-o", "json").stdout)[0]
    for row in report["partitions"]:
        assert started - 0.002 <= start / 1000 + row["lag_seconds"] <= time.time()
    rows = json.loads(martlet(cluster, "offsets", "t", "-o", "json").stdout)
    assert [(row["first_timestamp"], row["last_timestamp"]) for row in rows] == [(start, start)] * partitions
    assert bytes_read(cluster) - before < 800_000


def test_the_lag_time_of_a_backdated_record_in_a_large_batch_is_exact(cluster):
    now = int(time.time() * 1000)
    martlet(cluster, "topic", "create", "backdated", "--partitions", "1")
    lines = [json.dumps({"timestamp": now - 3_600_000 * (index >= 500), "value": "x" * 100}) for index in range(1000)]
    martlet(cluster, "produce", "backdated", "--input", "json", "--batch-size", "1000000", "--linger", "20s",
            input="\n".join(lines))
    martlet(cluster, "group", "reset", "late", "backdated", "--to-offset", "500", "--execute")
    for flags in ([], ["--all-lag-times"]):
        report = json.loads(martlet(cluster, "offsets", "-g", "late", "--sample", "10ms", "-o", "json", *flags).stdout)[0]
        assert report["partitions"][0]["lag_seconds"] >= 3600


def test_lag_time_is_exact_inside_a_large_batch(cluster):
    start = int(time.time() * 1000) - 10_000_000
    for topic, step, codec in (("rising", 5000, "none"), ("falling", -5000, "none"), ("packed", -5000, "lz4")):
        martlet(cluster, "topic", "create", topic, "--partitions", "1")
        values = [pow(3, number + 10_000, 10 ** 400 + 1) for number in range(900)]
        lines = [json.dumps({"timestamp": start + number * step, "value": str(value)}) for number, value in enumerate(values)]
        martlet(cluster, "produce", topic, "--input", "json", "-z", codec, "--linger", "20s", input="\n".join(lines))
        martlet(cluster, "group", "reset", topic, topic, "--to-offset", "700", "--execute")
        started = time.time()
        row = json.loads(martlet(cluster, "offsets", "-g", topic, "--sample", "0", "-o", "json").stdout)[0]["partitions"][0]
        assert started - 0.002 <= (start + 700 * step) / 1000 + row["lag_seconds"] <= time.time()


MEMBERS = [
    r'"value":"plain"', r'"key":null,"value":null', r' "key" : "" , "value" : "" ',
    r'"key":7,"value":{"a": [1, -0.5e+3, true, "\""]}',
    r'"key":"\"\\\/\b\f\n\r\t","value":"\u00e9\ud83d\ude00 é \\u0041"', r'"value":false,"other":{"value":1},"partition":null',
    r'"payload":"p","headers":{"a":"1","b":null,"c":[2]}', r'"value":"v","ts":1,"headers":[],"partition":0',
    r'"value":"v","headers":[{"key":"a\n","value":"\t"},{"key":"b","value":null}]', r'"key":"a","key":null,"value":1,"value":2',
]


def test_json_input_means_the_same_on_both_parsing_paths(cluster):
    def stored(topic, extra):
        lines = "".join(f"{{{members}{extra}}}\n" for members in MEMBERS)
        martlet(cluster, "topic", "create", topic, "--partitions", "1")
        martlet(cluster, "produce", topic, "--input", "json", "-H", "fixed=1", input=lines)
        return martlet(cluster, "consume", topic, "-e", "-f", r"%K %k %S %s %h\n").stdout

    # A schema field, even a null one, needs the general path.
    assert stored("fast", "") == stored("general", ',"key_schema":null')
    for value in ("01", "1.", "-", "1e", "nul", "[1,]", '{"a"}', r'"\x"', r'"\ud83d"', '"\t"', '"a"}', "[" * 64 + "]" * 64):
        assert run(cluster, "produce", "fast", "--input", "json", data=f'{{"value":{value}}}'.encode()).returncode == 1, value


def test_json_output_escapes_each_byte_at_each_alignment(cluster):
    values = ["x" * (number % 11) + chr(number) + "é" * (number % 5) + '"' * (number % 3) for number in range(128)]
    martlet(cluster, "topic", "create", "t", "--partitions", "1")
    lines = "".join(json.dumps({"value": value, "timestamp": 7}) + "\n" for value in values)
    martlet(cluster, "produce", "t", "--input", "json", input=lines)
    expected = [json.dumps({"topic": "t", "partition": 0, "offset": offset, "timestamp": 7, "key": None, "value": value},
                           separators=(",", ":"), ensure_ascii=False) for offset, value in enumerate(values)]
    text = "".join(line + "\n" for line in expected).replace(r"\b", r"\u0008").replace(r"\f", r"\u000c")
    assert run(cluster, "consume", "t", "-e", "-o", "json").stdout == text.encode()
