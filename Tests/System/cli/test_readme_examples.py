"""Every command in the README tour runs exactly as written."""
import subprocess

from harness import BINARY, free_port, until
from quorum_fixtures import live
from tour_fixtures import WAITS, run


def test_readme_quick_start_commands_run(broker, tmp_path):
    result = run("first", tmp_path, broker.address, tmp_path)
    assert result.stdout == "one apple\n"


def test_readme_tour_commands_run(broker, tmp_path):
    result = run("tour", tmp_path, broker.address, tmp_path, first=WAITS)
    assert "ann=one apple" in result.stdout
    assert "bob: two pears" in result.stdout
    assert "nothing was changed" in result.stderr


def test_cluster_tour_commands_run(tmp_path):
    ports = [free_port() for _ in range(3)]
    addresses = [f"127.0.0.1:{port}" for port in ports]
    cluster = subprocess.Popen([BINARY, "cluster", "try", "--ports", ",".join(map(str, ports))], cwd=tmp_path)
    try:
        until(lambda: all(len(live(address)) == 3 for address in addresses))
        result = run("cluster", tmp_path, ",".join(addresses), tmp_path)
        assert "healthy" in result.stderr and "active controller" in result.stdout and "\n2000\n" in result.stdout
    finally:
        cluster.terminate()
        assert cluster.wait(timeout=90) == 0
