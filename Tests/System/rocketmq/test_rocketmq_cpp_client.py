"""RocketMQ's own C++ client, with signed requests."""
import os
import platform
import subprocess
import sys

import pytest
from harness import SUPPORT
from rocketmq_fixtures import RocketMqBroker, credentials, running, users_setting

pytestmark = [pytest.mark.release, pytest.mark.skipif(platform.machine() != "x86_64", reason="the client is built for x86-64 only")]


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with running(RocketMqBroker(tmp_path_factory.mktemp("cpp") / "data", users_setting("app"))) as broker:
        yield broker


@pytest.mark.parametrize("job", ["sends", "ordered", "retry", "pull"])
def test_job(secured, tmp_path, job):
    name_server = f"127.0.0.1:{secured.rocketmq_port}"
    retries = secured.metric("retries_total")
    result = subprocess.run(
        [sys.executable, SUPPORT / "rocketmq_cpp_jobs.py", job, name_server, *credentials("app")], capture_output=True, text=True,
        env=os.environ | {"HOME": str(tmp_path), "NAMESRV_ADDR": name_server}, cwd=tmp_path, timeout=300)
    assert result.returncode == 0, result.stdout + result.stderr
    # If the broker refuses a failed message, the client retries it without the broker.
    assert secured.metric("retries_total") - retries == (1 if job == "retry" else 0)
