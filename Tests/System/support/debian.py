"""A Debian 12 root filesystem without a compiler, for testing the artifacts that users install. Built once and cached in .build."""
import fcntl
import hashlib
import re
import subprocess

import pytest
from harness import ROOT, run_as_root

PACKAGES = ROOT / ".build/package"


def package():
    """Returns this version's Debian package, or skips the test if it has not been built."""
    found = sorted(PACKAGES.glob("martlet_*.deb"))
    if not found:
        pytest.skip("there is no package in .build/package: run `make package`")
    return found[-1]


def build_if_missing(path, *command):
    """Returns `path`, running `command` to build it if it is missing. Skips the test if this machine cannot build it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path.with_name(path.name + ".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            result = subprocess.run([str(word) for word in command], capture_output=True, text=True)
            if result.returncode != 0:
                reason = [line for line in result.stderr.splitlines() if line.startswith("E: ")] or result.stderr.splitlines()
                pytest.skip(f"no Debian can be made here, which takes root rights and the network: {reason[-1]}")
    return path


def in_chroot(root, *args, user="0:0"):
    """Returns a command that runs `args` in a chroot. Its mounts are private to its processes and disappear when they exit."""
    script = f'mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && exec chroot --userspec={user} "$0" "$@"'
    return ["unshare", "--mount", "sh", "-c", script, str(root), *map(str, args)]


class Debian:
    """An unpacked Debian root filesystem in which packages can be installed."""

    def __init__(self, archive, directory):
        self.root = directory
        directory.mkdir()
        run_as_root("unshare", "--mount", "true")
        subprocess.run(["tar", "--extract", "--numeric-owner", f"--file={archive}", f"--directory={directory}"], check=True)

    def command(self, *args, user="0:0", directory="/"):
        return in_chroot(self.root, "sh", "-c", f'cd {directory} && exec "$@"', "sh", *args, user=user)

    def run(self, *args, directory="/", variables=None, **options):
        environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}
        result = subprocess.run(
            self.command(*args, directory=directory), capture_output=True, text=True, env=environment | (variables or {}),
            **options)
        assert result.returncode == 0, f"{args}: {result.stdout}{result.stderr}"
        return result.stdout

    def install(self, package):
        (self.root / "tmp/new.deb").write_bytes(package.read_bytes())
        return self.run("dpkg", "--install", "/tmp/new.deb")


def with_dependencies(directory):
    """Returns a Debian system with the package's dependencies and the tools that the tests need."""
    fields = subprocess.run(
        ["dpkg-deb", "--field", str(package()), "Depends"], capture_output=True, text=True, check=True).stdout
    # The extra packages that the container images install are optional dependencies of the Debian package.
    names = ["systemd", "kcat", "libcurl4", "ca-certificates", *re.findall(r"(?:^|, )([a-z0-9.+-]+)", fields)]
    key = hashlib.sha256(" ".join(names).encode()).hexdigest()[:12]
    archive = build_if_missing(
        ROOT / f".build/debian/{key}.tar", ROOT / "Tools/Package/debian-root", ROOT / f".build/debian/{key}.tar",
        "--include=" + ",".join(names))
    return Debian(archive, directory)
