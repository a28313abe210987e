"""Brings up a compose file on the unpacked image that stands in for apache/kafka, each service at a host of its own.

    compose_nodes.py ROOT FILE FOLDER

Reads what such files have: variables, commands, health checks, what depends on what, names and mounted folders. `x-test` names the
topics that must be there when the services that make them have ended, and takes a record. Services of the image `martlet` need that
image as ROOT, which has no shell.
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
# The entry point and the command of the image `martlet`.
PROGRAM, BROKER = ["/usr/bin/martlet"], ["broker", "/etc/martlet/server.properties"]


def words(value):
    """A command as a text or as a list."""
    return shlex.split(value) if isinstance(value, str) else list(value or [])


class Service:
    def __init__(self, name, about, host, root, folder):
        self.name, self.about, self.host, self.root = name, about, host, root
        self.names = {name, about.get("hostname", name), about.get("container_name", name)}
        self.folder = folder / name
        for mounted in ("tmp", "data"):
            (self.folder / mounted).mkdir(parents=True)
            (self.folder / mounted).chmod(0o1777)
        given = about.get("environment") or {}
        pairs = given.items() if isinstance(given, dict) else (entry.split("=", 1) for entry in given)
        self.variables = BASE | {name: self.plain(value) for name, value in pairs}
        self.is_small = about["image"] == "martlet"
        self.mounts = {"/tmp": self.folder / "tmp"} | ({} if self.is_small else {"/var/lib/kafka/data": self.folder / "data"})
        for volume in about.get("volumes", []):
            source, target = volume.split(":")[:2]
            # A volume with a name begins empty.
            self.mounts[target] = FILES / source if "/" in source else self.folder / "data"
        depends = about.get("depends_on", [])
        self.depends = {each: (depends[each] if isinstance(depends, dict) else {}).get("condition") for each in depends}
        self.process = None
        self.output = self.folder / "output"

    @staticmethod
    def plain(value):
        return str(value).replace("$$", "$")

    def command(self, *command):
        mounts = " && ".join(f"mount --bind {shlex.quote(str(source))} \"$0\"{target}" for target, source in self.mounts.items())
        script = (f'{mounts} && mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && place=$1 && shift &&'
                  ' exec unshare --root="$0" --wd="$place" --setuid=1000 --setgid=1000 "$@"')
        place = self.about.get("working_dir", "/")
        return Network.at(self.host, "unshare", "--mount", "sh", "-c", script, str(self.root), place, *map(self.plain, command))

    def start(self):
        own = words(self.about.get("entrypoint")) + words(self.about.get("command"))
        if self.is_small:
            own = PROGRAM + (own or BROKER)
        self.process = subprocess.Popen(
            self.command(*(own or START)), env=self.variables, stdin=subprocess.DEVNULL, stdout=open(self.output, "wb"),
            stderr=subprocess.STDOUT)

    def run(self, *command, **options):
        return subprocess.run(self.command(*command), env=self.variables, capture_output=True, text=True, timeout=60, **options)

    def is_healthy(self):
        assert self.process.poll() is None, f"{self.name} has ended: {self.output.read_text()}"
        test = self.about.get("healthcheck", {}).get("test") or ["CMD", *PROGRAM, "cluster", "health", "--node"]
        if isinstance(test, str):
            test = ["CMD-SHELL", test]
        return self.run(*(test[1:] if test[0] == "CMD" else ["/bin/sh", "-c", test[1]])).returncode == 0


def main():
    root, file, folder = map(pathlib.Path, sys.argv[1:])
    content = yaml.safe_load(file.read_text())
    network = Network(len(content["services"]))
    services = {
        name: Service(name, about, host, root, folder) for host, (name, about) in enumerate(content["services"].items(), 1)}
    hosts = [f"{network.address(each.host)} {' '.join(sorted(each.names))}\n" for each in services.values()]
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n" + "".join(hosts))
    for service in services.values():
        for name, condition in service.depends.items():
            if condition == "service_healthy":
                until(services[name].is_healthy, what=f"{name} is not healthy")
        service.start()
    brokers, topics = content["x-test"]["brokers"], content["x-test"]["topics"]
    # The services that only make topics come last.
    init = list(services.values())[-1]
    assert init.process.wait(timeout=120) == 0, init.output.read_text()

    def listed():
        return [line.split()[0] for line in init.run("martlet", "topic", "list", "--no-headers", "-b", brokers).stdout.splitlines()]
    # Each broker learns of a topic by itself.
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
