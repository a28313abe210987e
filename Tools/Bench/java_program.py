"""Runs the Java programs of the benchmarks, which read commands from standard input and respond with a line each."""
import json
import subprocess
import sys

from measuring import Metrics, StrPath


class JavaProgram:
    def __init__(self, class_path: str, *arguments: StrPath) -> None:
        self.process = subprocess.Popen(
            ["java", "-cp", class_path, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def read_line(self) -> str:
        assert self.process.stdout
        return self.process.stdout.readline() or sys.exit("a Java program of the benchmark has failed")

    def request(self, *words: object) -> Metrics:
        print(*words, file=self.process.stdin, flush=True)
        report: Metrics = json.loads(self.read_line())
        return report

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
