"""Brokers that run under Valgrind, whose instruction counts do not depend on machine load."""
import contextlib
import pathlib
import platform
import re
import shutil
import socket
import subprocess
import time
import typing

import pytest
from harness import BINARY, SUPPORT, Broker, pause, resume_process, until

# In seconds. A start under Valgrind takes a few seconds of CPU time on one thread, which may get only a tenth of a core while
# other tests run clusters and JVMs.
TIMEOUT = 300


class Cost(typing.NamedTuple):
    instructions: float
    system_calls: float
    copied_bytes: float


def cheapest(samples):
    """Returns the minimum of each count, which excludes one-time work such as lazy initialization and the growth of a buffer."""
    return Cost(*map(min, zip(*samples)))


def check_bounds(samples, bounds):
    """Prints the cost of each workload, and checks its cheapest sample. Both arguments are keyed by workload name."""
    exceeded = []
    for name, costs in samples.items():
        cost = cheapest(costs)
        print(f"{name}: {cost}; instructions of each sample: {[sample.instructions for sample in costs]}")
        if any(count > bound for count, bound in zip(cost, bounds[name], strict=True)):
            exceeded.append(f"{name} costs {cost}, and may cost {bounds[name]}")
    assert not exceeded


class CallgrindBroker(Broker):
    """A broker under Callgrind, which the test controls through callgrind_preload.c."""

    # Valgrind cannot always read the debug information. Use --strip-debug to keep the function names for callgrind_annotate.
    STRIP_OPTION = "--strip-all"

    def __init__(self, directory, *settings, options=()):
        if platform.machine() != "x86_64" or not shutil.which("valgrind"):
            pytest.skip("the counts are those of valgrind on x86_64")
        super().__init__(directory, settings)
        self.options = options
        self.valgrind_log = directory.parent / "valgrind.log"
        self.profile = directory.parent / "profile"
        self.dumps = 0
        self.control = None
        self.copied_bytes = 0

    def __enter__(self):
        try:
            self.launch()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        if self.is_running():
            self.kill()

    def launch(self):
        program = self.directory.parent / "martlet"
        subprocess.run(["strip", self.STRIP_OPTION, "-o", program, BINARY], check=True)
        library = self.directory.parent / "callgrind_preload.so"
        source = SUPPORT / "callgrind_preload.c"
        subprocess.run(["gcc", "-O1", "-fno-builtin", "-shared", "-fPIC", "-o", library, source], check=True)
        self.control, remote = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self.control.settimeout(TIMEOUT)
        # Under SCHED_BATCH, a woken thread does not preempt its waker. On a busy machine, the event loop would otherwise run
        # between two messages from a pool thread, and the additional iterations would add up to a tenth to a request's cost.
        with remote:
            self.process = subprocess.Popen(
                ["chrt", "--batch", "0", "valgrind", "--tool=callgrind", "--vgdb=no", "--instr-atstart=no",
                 f"--log-file={self.valgrind_log}", f"--callgrind-out-file={self.profile}", *self.options, program, "broker",
                 "--set", f"listeners=PLAINTEXT://{self.address}", "--set", f"log.dirs={self.directory}",
                 *(word for setting in self.settings for word in ("--set", setting))],
                stderr=open(self.log, "ab"), pass_fds=[remote.fileno()],
                env={**self.environment, "LD_PRELOAD": str(library), "CONTROL_SOCKET": str(remote.fileno())})
        try:
            until(lambda: self.process.poll() is not None or "started" in self.log.read_text(), TIMEOUT)
        except TimeoutError:
            pytest.fail(f"the broker has not started:\n{self.log.read_text()}")
        assert self.process.poll() is None, self.log.read_text() + self.valgrind_log.read_text()

    def command(self, text):
        """Runs a command of callgrind_preload.c, whose reply updates `copied_bytes`."""
        self.control.send(text.encode())
        reply = self.control.recv(8)
        assert reply, self.log.read_text() + self.valgrind_log.read_text()
        self.copied_bytes = int.from_bytes(reply, "little")

    def start_counting(self):
        """Turns on Callgrind's instrumentation, without which the startup and a test's setup run much faster."""
        self.command("instrumentation on")

    def dump(self):
        """Writes the counts since the previous call, and returns the path of the file, or the prefix of the per-thread files."""
        self.command("dump")
        self.dumps += 1
        return self.profile.with_name(f"{self.profile.name}.{self.dumps}")

    def wait_until_idle(self):
        """Waits until all threads are asleep at the same time."""
        def thread_states():
            """Includes the context switch counts, which reveal a thread that ran between two calls."""
            statuses = (task.joinpath("status").read_text() for task in pathlib.Path(f"/proc/{self.process.pid}/task").iterdir())
            return [re.findall(r"(?:State|ctxt_switches):\s+(\w+)", status) for status in statuses]

        deadline = time.monotonic() + TIMEOUT
        delay = 0.001
        while True:
            states = thread_states()
            if all(state == "S" for state, *_ in states) and states == thread_states():
                return
            assert self.is_running(), self.log.read_text()
            assert time.monotonic() < deadline, "the broker does not become idle"
            time.sleep(delay)
            delay = min(2 * delay, 0.05)


def read_totals(path):
    """Returns the total of each event in a Callgrind profile, starting with the instructions."""
    return [int(total) for total in path.read_text().rpartition("\ntotals:")[2].split()]


class ManualClockBroker(CallgrindBroker):
    """A broker whose clock stops at `start_counting` and then moves only with `advance_clock`.

    With a real clock, a sample would include more timer-driven background work the slower the machine is.
    """

    def __init__(self, directory, *settings):
        super().__init__(directory, *settings, options=["--collect-systime=yes"])

    def start_counting(self):
        self.advance_clock(0)
        super().start_counting()

    @contextlib.contextmanager
    def suspended(self):
        """Suspends the broker, so that requests arrive together even if a busy machine sends them slowly."""
        self.wait_until_idle()
        pause(self.process)
        try:
            yield
        finally:
            resume_process(self.process)
        self.wait_until_idle()

    def advance_clock(self, milliseconds):
        """Moves the clock forward, and waits for the work of the timers that expire."""
        self.wait_until_idle()
        self.command(f"advance {milliseconds * 1_000_000}")
        # Resuming a process interrupts epoll_wait, so each event loop reads the new time.
        with self.suspended():
            pass

    def measure(self, work, count):
        """Returns the cost of `work` in all threads, divided by `count`."""
        # Finish the deferred work of earlier requests, and restart the short periodic timers.
        self.advance_clock(1000)
        # Callgrind's "zero" command would keep the system call counts.
        self.dump()
        copied_before = self.copied_bytes
        work()
        self.wait_until_idle()
        instructions, system_calls, *_ = read_totals(self.dump())
        copied = self.copied_bytes - copied_before
        return Cost(*(round(total / count, 1) for total in (instructions, system_calls, copied)))


class PerThreadCallgrindBroker(CallgrindBroker):
    """A broker with one event loop and per-thread instruction counts."""

    def __init__(self, directory, *settings):
        super().__init__(directory, "martlet.threads=1", *settings, options=["--separate-threads=yes"])
        self.loop = None

    def loop_cost(self, work):
        """Returns the number of instructions that the event loop executes while `work` runs."""
        if self.loop is None:
            self.start_counting()
        self.wait_until_idle()
        self.command("zero")
        work()
        self.wait_until_idle()
        prefix = self.dump()
        found = {path.name.rpartition("-")[2]: read_totals(path)[0] for path in prefix.parent.glob(f"{prefix.name}-*")}
        # The busiest thread of the first measurement is taken to be the event loop, so the first `work` must send requests.
        self.loop = self.loop or max(found, key=found.get)
        return found[self.loop]
