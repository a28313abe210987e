"""Runs a Compose file on the unpacked drop-in replacement for the apache/kafka image, with a separate host for each service.

    compose_nodes.py ROOT FILE FOLDER

Supports environment variables, commands, health checks, dependencies, host names and volumes. `x-test` lists the topics that must
exist after the services that create them have exited; a record is then produced to the first topic. Services that use the `martlet`
image, which has no shell, need that image as ROOT.
"""
import pathlib
import shlex
import subprocess
import sys

import yaml
from harness import until
from network import Network, enter

FILES = pathlib.Path(__file__).resolve().parent / "compose"
BASE = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/home/appuser"}
START = ["/etc/kafka/docker/run"]
# The ENTRYPOINT and CMD of the `martlet` image.
PROGRAM, BROKER = ["/usr/bin/martlet"], ["broker", "/etc/martlet/server.properties"]


def split_command(value):
    """Returns the arguments of a command given as either a string or a list."""
    return shlex.split(value) if isinstance(value, str) else list(value or [])


class Service:
    def __init__(self, name, spec, host, root, directory):
        self.name, self.spec, self.host, self.root = name, spec, host, root
        self.names = {name, spec.get("hostname", name), spec.get("container_name", name)}
        self.directory = directory / name
        for mounted in ("tmp", "data"):
            (self.directory / mounted).mkdir(parents=True)
            (self.directory / mounted).chmod(0o1777)
        given = spec.get("environment") or {}
        pairs = given.items() if isinstance(given, dict) else (entry.split("=", 1) for entry in given)
        self.variables = BASE | {name: self.unescape(value) for name, value in pairs}
        self.is_small = spec["image"] == "martlet"
        self.mounts = {"/tmp": self.directory / "tmp"} | ({} if self.is_small else {"/var/lib/kafka/data": self.directory / "data"})
        for volume in spec.get("volumes", []):
            source, target = volume.split(":")[:2]
            # A named volume starts empty.
            self.mounts[target] = FILES / source if "/" in source else self.directory / "data"
        depends = spec.get("depends_on", [])
        self.depends = {each: (depends[each] if isinstance(depends, dict) else {}).get("condition") for each in depends}
        self.process = None
        self.output = self.directory / "output"

    @staticmethod
    def unescape(value):
        return str(value).replace("$$", "$")

    def command(self, *command):
        mounts = " && ".join(f"mount --bind {shlex.quote(str(source))} \"$0\"{target}" for target, source in self.mounts.items())
        script = (f'{mounts} && mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && place=$1 && shift &&'
                  ' exec unshare --root="$0" --wd="$place" --setuid=1000 --setgid=1000 "$@"')
        working_dir = self.spec.get("working_dir", "/")
        return Network.at(
            self.host, "unshare", "--mount", "sh", "-c", script, str(self.root), working_dir, *map(self.unescape, command)
        )

    def start(self):
        own = split_command(self.spec.get("entrypoint")) + split_command(self.spec.get("command"))
        if self.is_small:
            own = PROGRAM + (own or BROKER)
        self.process = subprocess.Popen(
            self.command(*(own or START)), env=self.variables, stdin=subprocess.DEVNULL, stdout=open(self.output, "wb"),
            stderr=subprocess.STDOUT)

    def run(self, *command, **options):
        return subprocess.run(self.command(*command), env=self.variables, capture_output=True, text=True, timeout=60, **options)

    def is_healthy(self):
        assert self.process.poll() is None, f"{self.name} has ended: {self.output.read_text()}"
        test = self.spec.get("healthcheck", {}).get("test") or ["CMD", *PROGRAM, "cluster", "health", "--node"]
        if isinstance(test, str):
            test = ["CMD-SHELL", test]
        return self.run(*(test[1:] if test[0] == "CMD" else ["/bin/sh", "-c", test[1]])).returncode == 0


def main():
    root, file, directory = map(pathlib.Path, sys.argv[1:])
    content = yaml.safe_load(file.read_text())
    network = Network(len(content["services"]))
    services = {
        name: Service(name, spec, host, root, directory) for host, (name, spec) in enumerate(content["services"].items(), 1)}
    hosts = [f"{network.address(each.host)} {' '.join(sorted(each.names))}\n" for each in services.values()]
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n" + "".join(hosts))
    for service in services.values():
        for name, condition in service.depends.items():
            if condition == "service_healthy":
                until(services[name].is_healthy, description=f"{name} is not healthy")
        service.start()
    brokers, topics = content["x-test"]["brokers"], content["x-test"]["topics"]
    # Services that only create topics are listed last.
    init = list(services.values())[-1]
    assert init.process.wait(timeout=120) == 0, init.output.read_text()

    def listed():
        return [line.split()[0] for line in init.run("martlet", "topic", "list", "--no-headers", "-b", brokers).stdout.splitlines()]
    # Each broker learns about a new topic independently.
    until(lambda: listed() == topics, 30, f"the topics {topics}")
    sent = init.run("martlet", "produce", topics[0], "-k", "a", "-b", brokers, input="plum\n")
    assert sent.returncode == 0, sent.stderr
    for service in services.values():
        service.process.terminate()
    for service in services.values():
        assert service.process.wait(timeout=60) == 0, service.output.read_text()
    print(f"{file.name}: {len(services)} services have run, and {', '.join(topics)} were there")


enter()
main()
