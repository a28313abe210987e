"""CLI output in an interactive terminal."""
import functools
import os
import pty
import signal
import subprocess

import command_line
from harness import BINARY, has_signal_handlers, until

martlet = functools.partial(command_line.martlet, text=False, timeout=None)


def run_with_terminal(arguments, stdin):
    """Runs the command with stderr attached to a pty and returns that output and the exit code."""
    ours, theirs = pty.openpty()
    process = subprocess.Popen([BINARY, *arguments], stdin=stdin, stdout=subprocess.DEVNULL, stderr=theirs)
    os.close(theirs)
    shown = b""
    while True:
        try:
            chunk = os.read(ours, 65536)
        except OSError:  # EIO: the other end of the pty is closed.
            break
        if not chunk:
            break
        shown += chunk
    os.close(ours)
    return shown.decode(), process.wait(timeout=60)


def test_long_produce_shows_and_then_clears_a_progress_line(broker, tmp_path):
    lines = tmp_path / "lines"
    with lines.open("w") as file:
        for number in range(1_500_000):
            file.write(f"line {number} of a file that takes a while to be sent to the broker and stored there\n")
    bootstrap = ["-b", broker.address]
    martlet(broker, "topic", "create", "long")
    with lines.open() as file:
        shown, code = run_with_terminal(["produce", "long", *bootstrap], file)
    assert code == 0, shown
    assert "MB/s" in shown
    assert shown.rstrip().endswith("1500000 records to long")
    assert shown.rfind("\x1b[K") > shown.rfind("MB/s")


def test_progress_is_hidden_without_a_terminal(broker):
    martlet(broker, "topic", "create", "t")
    result = martlet(broker, "produce", "t", check=False, input=b"a\nb\n")
    assert (result.returncode, result.stdout, result.stderr) == (0, b"", b"")


class Terminal:
    """A running command with stdout and stderr attached to the same pty."""

    def __init__(self, broker, *arguments, stdin=subprocess.DEVNULL):
        self.ours, theirs = pty.openpty()
        self.process = subprocess.Popen(
            [BINARY, *arguments, "-b", broker.address], stdin=stdin, stdout=theirs, stderr=theirs)
        os.close(theirs)
        self.shown = ""

    def read_until(self, text):
        while text not in self.shown:
            chunk = os.read(self.ours, 65536)
            self.shown += chunk.decode().replace("\r\n", "\n")
        return self.shown

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(timeout=60)


def test_consumer_at_the_log_end_prints_the_waiting_hint_once(broker):
    martlet(broker, "produce", "t", input=b"old\n")
    follower = Terminal(broker, "consume", "t")
    follower.read_until("waiting for new records; --offset start reads from the beginning\n")
    martlet(broker, "produce", "t", input=b"new\n")
    assert follower.read_until("new\n").count("waiting") == 1
    assert "old" not in follower.shown
    follower.interrupt()


def test_control_characters_in_records_are_escaped_on_a_terminal(broker):
    record = b"\x1b]0;title\x07 \xc2\x9b31m tab\tend"
    martlet(broker, "produce", "t", "-H", "\x1b[2J=x", input=record + b"\n")
    assert martlet(broker, "consume", "t", "-e").stdout == record + b"\n"
    for options in [[], ["-J"], ["-f", "%h %s\n"]]:
        shown = Terminal(broker, "consume", "t", "-e", *options).read_until("end")
        assert "\x1b" not in shown and "\x9b" not in shown and "title" in shown
    assert "\x1b]0;title" in Terminal(broker, "consume", "t", "-e", "--raw").read_until("end")
    segment = next(broker.directory.glob("t-0/*.log"))
    shown = Terminal(broker, "offsets", "--segment", segment, "--records").read_until("tend")
    assert "\x1b" not in shown and "\x9b" not in shown and "title" in shown


def test_interrupted_produce_flushes_records_and_reports_where_to_resume(broker):
    ours, theirs = os.pipe()
    reader = subprocess.Popen([BINARY, "produce", "t", "--report", "%o\n", "-b", broker.address],
                              stdin=ours, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    os.close(ours)
    until(lambda: has_signal_handlers(reader))
    os.write(theirs, b"".join(b"%d\n" % number for number in range(1, 1001)) + b"half a li")
    # The first delivery report means that the lines have been passed to the producer.
    first = os.read(reader.stdout.fileno(), 2)
    reader.send_signal(signal.SIGINT)
    stored, output = reader.communicate(timeout=60)
    os.close(theirs)
    assert reader.returncode == 130
    assert output.decode().endswith("interrupted; 1000 records stored, up to line 1000 of the input; resume after that point\n")
    assert len((first + stored).splitlines()) == 1000
    assert martlet(broker, "consume", "t", "-e").stdout.split() == [b"%d" % number for number in range(1, 1001)]


def test_connection_attempts_are_reported_while_the_broker_is_unreachable(broker):
    martlet(broker, "produce", "t", input=b"old\n")
    broker.stop()
    follower = Terminal(broker, "consume", "t", "--timeout", "60s")
    follower.read_until(f"cannot connect to {broker.address}")
    broker.start()
    follower.read_until("martlet: connected\n")
    follower.read_until("waiting for new records")
    follower.interrupt()


def test_idle_timeout_does_not_limit_requests(broker):
    broker.stop()
    follower = Terminal(broker, "consume", "t", "--idle", "300ms")
    follower.read_until("; retrying")
    follower.interrupt()


def test_member_ids_are_omitted_on_a_terminal_to_avoid_line_wrapping(broker):
    martlet(broker, "produce", "t", input=b"a\n")
    martlet(broker, "consume", "t", "-g", "g", "-e")
    args = ["group", "describe", "g", "--sample", "0"]
    shown = Terminal(broker, *args).read_until("CLIENT-ID")
    assert "LOG-END-OFFSET" in shown and "CONSUMER-ID" not in shown, shown
    assert b"CONSUMER-ID" in martlet(broker, *args).stdout


def test_consume_without_a_coordinator_times_out_with_the_reason(make_broker):
    broker = make_broker("offsets.topic.replication.factor=3")
    martlet(broker, "produce", "t", input=b"a\n")
    result = martlet(broker, "consume", "t", "-g", "g", "--timeout", "1s", code=5, text=True, timeout=30)
    assert "offsets.topic.replication.factor=3 and the cluster has 1 broker" in result.stderr
