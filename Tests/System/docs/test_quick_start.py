"""The examples in the README and the quick start work when pasted as a block."""
from tour_fixtures import run, trial_cluster

PAGE = "Docs/getting-started/quick-start.md"


def test_readme_commands_run(broker, tmp_path):
    assert run("first", tmp_path, broker.address, tmp_path).stdout == "one apple\n"


def test_single_node_tour_runs(broker, tmp_path):
    result = run("tour", tmp_path, broker.address, tmp_path, PAGE)
    assert "ann=one apple" in result.stdout
    assert "bob: two pears" in result.stdout
    assert "nothing was changed" in result.stderr


def test_cluster_tour_runs(tmp_path):
    with trial_cluster(tmp_path) as brokers:
        result = run("cluster", tmp_path, brokers, tmp_path, PAGE)
    assert "healthy" in result.stderr and "active controller" in result.stdout and "\n2000\n" in result.stdout
