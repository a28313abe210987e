"""The broker beside the floor program: batches, single records, readers, starts, librdkafka, connections and partitions."""
import concurrent.futures
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time

from measuring import BINARY, OTHER, QUESTION, TOOLS, Server, free_port, rounds, run_load, sides


def batches(kind, records, count, label):
    """Produces `count` batches of `records` records of 1,000 bytes, and reads them back when they are on the disk.

    Until then reading would pay for the sync of what was written, and may wait behind it for pages that were reclaimed.
    """
    server = Server(kind, records, records * count * 1000 * 11 // 10)
    server.load("produce", 1, 1, records, 1000, max(1, count // 20), 0)
    before = server.cpu()
    produced = server.load("produce", 4, 5, records, 1000, count, 0)
    os.sync()
    produced["cpu"] = server.cpu() - before
    consumed = server.load("fetch", 1048576, int(produced["bytes"]), 0)
    memory = server.memory()
    server.end()
    return {
        f"produce {label}: CPU s/GB": produced["cpu"] / produced["bytes"] * 1e9,
        f"produce {label}: MB/s": produced["bytes"] / produced["seconds"] / 1e6,
        f"consume {label}: CPU s/GB": consumed["cpu"] / consumed["bytes"] * 1e9,
        f"consume {label}: MB/s": consumed["bytes"] / consumed["seconds"] / 1e6,
        f"after {label}: VmRSS MiB": memory[0],
        f"after {label}: anonymous MiB": memory[1],
    }


def singles(kind):
    """Requests of one record of 100 bytes, over 10 connections with 5 in flight, and at a fixed rate."""
    server = Server(kind, 1)
    server.load("produce", 10, 5, 1, 100, 20000, 0)
    full = server.load("produce", 10, 5, 1, 100, 300000, 0)
    paced = server.load("produce", 10, 5, 1, 100, 40000, 5000)
    server.end()
    return {
        "single records: CPU s per million": full["cpu"] / full["requests"] * 1e6,
        "single records: requests/s": full["requests"] / full["seconds"],
        "produce at 5,000/s: p50 us": paced["p50"],
        "produce at 5,000/s: p99 us": paced["p99"],
        "produce at 5,000/s: p99.9 us": paced["p999"],
    }


def end_to_end(kind):
    """From the intended sending of a record to its arrival at a consumer that waits for it, 2,000 records/s."""
    server = Server(kind)
    server.load("e2e", 4000, 2000)
    subprocess.run([program(kind), "topic", "delete", "bench", "-y", "-b", f"127.0.0.1:{server.port}"], check=True,
                   stdout=subprocess.DEVNULL)
    subprocess.run([program(kind), "topic", "create", "bench", "--partitions", "1", "-b", f"127.0.0.1:{server.port}"],
                   check=True, stdout=subprocess.DEVNULL)
    found = server.load("e2e", 20000, 2000)
    server.end()
    return {f"end to end at 2,000/s: {name} us": found[key]
            for name, key in [("p50", "p50"), ("p99", "p99"), ("p99.9", "p999")]}


def connect(server, count):
    """MiB of memory and CPU seconds that `count` new connections cost with one request each."""
    memory, cpu = server.memory()[0], server.cpu()
    connections = [socket.create_connection(("127.0.0.1", server.port)) for _ in range(count)]
    for connection in connections:
        connection.sendall(QUESTION)
    for connection in connections:
        connection.recv(10)
    used = server.memory()[0] - memory, server.cpu() - cpu
    for connection in connections:
        connection.close()
    return used


def scale(kind):
    """What connections cost, and 1,000 partitions with 100 connections."""
    server = Server(kind)
    (_, few), (crowded, many) = connect(server, 1000), connect(server, 10000)
    subprocess.run([program(kind), "topic", "create", "many", "--partitions", "1000", "-b", f"127.0.0.1:{server.port}"],
                   check=True, stdout=subprocess.DEVNULL)
    lines = b"".join(b"%d:%s\n" % (i, b"x" * 100) for i in range(200000))
    subprocess.run([program(kind), "produce", "many", "-K", ":", "-b", f"127.0.0.1:{server.port}"], input=lines, check=True,
                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    server.load("produce", 100, 1, 10, 100, 20000, 0)
    loaded = server.memory()[0]
    server.end()
    return {"10,000 connections with a request each: KiB each": crowded * 1024 / 10000, "the same: CPU s": many,
            "the same: times the CPU of 1,000": many / max(few, 0.01),
            "1,000 partitions and 100 connections under load: VmRSS MiB": loaded}


def beside_reader(server, rate):
    """The p99 of small produces at 1,000/s, while another connection reads 400 MB again and again; `rate` 0 is full speed."""
    is_over = threading.Event()

    def read():
        while not is_over.is_set():
            run_load("fetch", server.port, "bench", 1 << 20, 400_000_000, rate)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        reading = pool.submit(read)
        paced = server.load("produce", 1, 1, 65, 10, 3800, 1000)
        is_over.set()
        reading.result()
    return paced["p99"]


def pair(kind):
    """The log is short, so that it stays in memory, and on the disk, so that no append waits for the kernel to write it."""
    server = Server(kind, 65)
    server.load("produce", 4, 5, 65, 1000, 6600, 0)
    os.sync()
    found = {"produce beside a reader at 200 MB/s: p99 us": beside_reader(server, 200_000_000),
             "produce beside a reader at full speed: p99 us": beside_reader(server, 0)}
    server.end()
    return found


def forget(folder):
    """Takes the log's files out of the page cache, as far as they are on the disk."""
    subprocess.run(["sync"], check=True)
    for path in sorted(pathlib.Path(folder).rglob("*")):
        if path.is_file():
            with open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def cold_pair(kind):
    """The same producer beside a reader of 2 GB that are not in the page cache."""
    server = Server(kind, 65, 65 * 32000 * 1000)
    server.load("produce", 4, 5, 65, 1000, 32000, 0)
    forget(server.folder)
    reader = subprocess.Popen([TOOLS / "load", "fetch", str(server.port), "bench", "1048576", "2000000000", "200000000"],
                              stdout=subprocess.PIPE, text=True)
    paced = server.load("produce", 1, 1, 65, 10, 8000, 1000)
    alive = reader.poll() is None
    result = json.loads(reader.communicate()[0])
    server.end()
    found = {"cold reader: MB/s of the 200 asked for": result["bytes"] / result["seconds"] / 1e6}
    if alive:
        found["produce beside a cold reader at 200 MB/s: p99 us"] = paced["p99"]
        found["produce beside a cold reader at 200 MB/s: p99.9 us"] = paced["p999"]
    return found


def starts(kind):
    """Time from the start of the process to the first answer, and to the first acknowledged record."""
    found = {}
    folder = pathlib.Path(tempfile.mkdtemp(prefix="martlet-bench-"))
    for label in ["empty folder", "existing folder"]:
        port = free_port()
        begin = time.monotonic()
        process = subprocess.Popen([program(kind), "broker", "--set", f"listeners=PLAINTEXT://127.0.0.1:{port}",
                                    "--set", f"log.dirs={folder}"], stderr=subprocess.DEVNULL)
        while True:
            try:
                with socket.create_connection(("127.0.0.1", port)) as connection:
                    connection.sendall(QUESTION)
                    if connection.recv(10):
                        break
            except OSError:
                time.sleep(0.0002)
        found[f"start to first answer, {label}: ms"] = (time.monotonic() - begin) * 1000
        subprocess.run([program(kind), "produce", "first", "-b", f"127.0.0.1:{port}",
                        "-X", "allow.auto.create.topics=true"], input=b"x\n", check=True,
                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        found[f"start to first acknowledged produce (with the client's own start), {label}: ms"] = (
            time.monotonic() - begin) * 1000
        status = pathlib.Path(f"/proc/{process.pid}/status").read_text().splitlines()
        found[f"idle VmRSS, {label}: MiB"] = int(next(line for line in status if line.startswith("VmRSS")).split()[1]) / 1024
        process.terminate()
        process.wait()
    shutil.rmtree(folder, ignore_errors=True)
    return found


def librdkafka(kind):
    """librdkafka as an independent load: 1,000,000 records of 1,000 bytes."""
    server = Server(kind, 1, 1 << 30)
    before = server.cpu()
    script = (
        "import sys,time\nfrom confluent_kafka import Producer\n"
        "p=Producer({'bootstrap.servers':sys.argv[1],'batch.size':65536,'linger.ms':5,'queue.buffering.max.messages':500000})\n"
        "v=b'x'*1000\nfor i in range(1000000):\n"
        "  while True:\n    try:\n      p.produce('bench',v)\n      break\n    except BufferError:\n      p.poll(0.01)\n"
        "p.flush()\n")
    begin = time.monotonic()
    subprocess.run([sys.executable, "-c", script, f"127.0.0.1:{server.port}"], check=True, timeout=300)
    elapsed = time.monotonic() - begin
    cpu = server.cpu() - before
    server.end()
    return {"librdkafka, 1 GB: CPU s/GB": cpu, "librdkafka, 1 GB: MB/s": 1000 / elapsed}


def program(kind):
    return OTHER if kind == "other" else BINARY


PARTS = {
    "batches": lambda: rounds(lambda kind: batches(kind, 65, 20000, "64 KiB"), sides()),
    "large-batches": lambda: rounds(lambda kind: batches(kind, 1000, 1300, "1 MB"), sides()),
    "single-records": lambda: rounds(singles, sides()),
    "readers": lambda: rounds(pair, sides()),
    "cold-readers": lambda: rounds(cold_pair, sides()),
    "start": lambda: rounds(starts, sides()[1:]),
    "librdkafka": lambda: rounds(librdkafka, sides()[1:]),
    "end-to-end": lambda: rounds(end_to_end, sides()[1:]),
    "connections": lambda: rounds(scale, sides()[1:]),
}
