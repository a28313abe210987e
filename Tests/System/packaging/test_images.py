"""Inspects the container images with Debian's tools, and starts nodes from them as a container runtime would."""
import fcntl
import hashlib
import json
import os
import re
import subprocess
import sys

import pytest
import yaml
from debian import PACKAGES, in_chroot, package
from harness import ROOT, SUPPORT, free_port, run_as_root, until
from management import Api
from tls_fixtures import certificates, make_tls_broker  # noqa: F401

pytestmark = pytest.mark.long


def image(name):
    """Returns the archive of an image for the current package, building it if necessary."""
    with open(PACKAGES / "images.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        newest = package().stat().st_mtime
        found = [each for each in PACKAGES.glob(f"{name}-[0-9]*.tar") if each.stat().st_mtime >= newest]
        if not found:
            result = subprocess.run([str(ROOT / "Tools/Package/images")], capture_output=True, text=True)
            if result.returncode == 75:
                pytest.skip(f"no image can be made here: {result.stderr.strip().splitlines()[-1]}")
            assert result.returncode == 0, result.stderr
            found = list(PACKAGES.glob(f"{name}-[0-9]*.tar"))
    return found[0]


def config(*arguments):
    result = subprocess.run(["skopeo", "inspect", "--config", *map(str, arguments)], capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)["config"]


def unpack(archive, directory):
    """Unpacks an image with umoci, and returns its root directory and tag."""
    layout = directory / "layout"
    layout.mkdir()
    subprocess.run(["tar", "--extract", f"--file={archive}", f"--directory={layout}"], check=True)
    tag = json.loads((layout / "index.json").read_text())["manifests"][0]["annotations"]["org.opencontainers.image.ref.name"]
    subprocess.run(["umoci", "unpack", "--image", f"{layout}:{tag}", str(directory / "bundle")], check=True, capture_output=True)
    return directory / "bundle/rootfs", tag


def test_image_builds_are_reproducible():
    names = ("martlet-image", "martlet-kafka-image")

    def digests():
        return [hashlib.sha256(image(name).read_bytes()).hexdigest() for name in names]

    first = digests()
    for name in names:
        image(name).unlink()
    # Another user may build with a different umask.
    before = os.umask(0o077)
    try:
        assert digests() == first
    finally:
        os.umask(before)


def test_minimal_image_runs_without_a_shell(tmp_path):
    run_as_root("unshare", "--mount", "true")
    archive = image("martlet-image")
    root, tag = unpack(archive, tmp_path)
    as_docker, as_oci = config(f"docker-archive:{archive}"), config(f"oci-archive:{archive}:{tag}")
    assert as_docker == as_oci and as_oci["User"] == "1000" and as_oci["StopSignal"] == "SIGTERM"
    assert not list(root.glob("usr/bin/*sh")) and not (root / "bin").exists()

    for directory in ("proc", "dev"):
        (root / directory).mkdir(exist_ok=True)
    variables = {"KAFKA_LISTENERS": f"PLAINTEXT://:{free_port()}", "MARTLET_ADMIN_LISTENER": f"http://127.0.0.1:{free_port()}"}
    node = subprocess.Popen(in_chroot(root, *as_oci["Entrypoint"], *as_oci["Cmd"], user="1000:0"), env=variables)
    try:
        health = in_chroot(root, "/usr/bin/martlet", "cluster", "health", "--node", user="1000:0")
        until(lambda: node.poll() is not None or subprocess.run(health, env=variables, capture_output=True).returncode == 0)
        assert (root / "var/lib/martlet/data/meta.properties").exists()
        node.terminate()
        assert node.wait(timeout=60) == 0
    finally:
        node.kill()


@pytest.mark.parametrize("name", ["martlet-image", "martlet-kafka-image"])
def test_image_loads_mounted_rabbitmq_files_and_answers_rabbitmq_health_checks(name, tmp_path):
    run_as_root("unshare", "--mount", "true")
    root, tag = unpack(image(name), tmp_path)
    settings = config(f"oci-archive:{image(name)}:{tag}")
    for directory in ("proc", "dev"):
        (root / directory).mkdir(exist_ok=True)
    amqp, api = free_port(), Api(free_port())
    files = {
        "rabbitmq.conf": f"listeners.tcp.default = 127.0.0.1:{amqp}\n",
        "conf.d/20-management.conf": f"management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {api.port}\n",
        "definitions.json": json.dumps({
            "users": [{"name": "ann", "password": "ann", "tags": "administrator"}], "queues": [{"name": "jobs", "vhost": "/"}]})}
    for path, text in files.items():
        (root / "etc/rabbitmq" / path).write_text(text)
        (root / "etc/rabbitmq" / path).chmod(0o644)
    variables = dict(each.split("=", 1) for each in settings["Env"]) | {
        "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{free_port()}", "MARTLET_ADMIN_LISTENER": f"http://127.0.0.1:{free_port()}"}

    def passes(*command):
        return subprocess.run(in_chroot(root, *command, user="1000:0"), env=variables, timeout=120).returncode == 0

    assert not passes("rabbitmq-diagnostics", "-q", "ping")
    node = subprocess.Popen(in_chroot(root, *settings.get("Entrypoint", []), *settings["Cmd"], user="1000:0"), env=variables)
    try:
        assert passes("rabbitmqctl", "await_startup", "--timeout", "60")
        assert api("GET", "queues/%2f/jobs", user="ann")["name"] == "jobs"
        api("GET", "whoami", expect=401)
        assert passes("rabbitmqctl", "status") and passes("rabbitmq-diagnostics", "check_port_listener", str(amqp))
        in_shell = "rabbitmq-diagnostics -q check_running && rabbitmq-diagnostics -q check_local_alarms"
        assert passes("/bin/sh", "-c", in_shell) == (name == "martlet-kafka-image")
    finally:
        node.kill()


@pytest.mark.parametrize("name", ["martlet-image", "martlet-kafka-image"])
def test_image_can_contact_an_oauth_issuer_and_trusts_system_cas(name, tmp_path, make_tls_broker, certificates):  # noqa: F811
    run_as_root("unshare", "--mount", "true")
    root, _ = unpack(image(name), tmp_path)
    for directory in ("proc", "dev"):
        (root / directory).mkdir(exist_ok=True)

    def topics(address, *properties):
        flags = [flag for each in properties for flag in ("-X", each)]
        return subprocess.run(
            in_chroot(root, "/usr/bin/martlet", "topic", "list", "-b", address, *flags, user="1000:0"), capture_output=True,
            text=True,
            env={"HOME": "/tmp"}, timeout=60)

    # Nothing listens at the issuer's address. The error from libcurl proves that it and its dependencies are installed.
    broker = make_tls_broker()
    # Without a container engine, the image has no /etc/hosts.
    secure = broker.secure.replace("localhost", "127.0.0.1")
    issuer = f"http://127.0.0.1:{free_port()}/token"
    result = topics(
        broker.address, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER",
        f"sasl.oauthbearer.token.endpoint.url={issuer}", "sasl.oauthbearer.client.id=a", "sasl.oauthbearer.client.secret=b")
    assert result.returncode == 4, result
    assert "cannot obtain an OAuth token" in result.stderr and "is not installed" not in result.stderr, result
    # Try Debian's CA bundle first, and then add the test CA.
    bundle = root / "etc/ssl/certs/ca-certificates.crt"
    assert bundle.read_text().count("BEGIN CERTIFICATE") > 100
    result = topics(secure, "security.protocol=SSL")
    assert result.returncode == 5 and "the peer certificate was rejected" in result.stderr, result
    own = (certificates / "ca.pem").read_text()
    if name == "martlet-image":
        bundle.write_text(bundle.read_text() + own)
    else:
        (root / "usr/local/share/ca-certificates/own.crt").write_text(own)
        subprocess.run(in_chroot(root, "/usr/sbin/update-ca-certificates"), check=True, capture_output=True)
    result = topics(secure, "security.protocol=SSL")
    assert result.returncode == 0, result


def test_kafka_compatible_image_runs_one_and_three_nodes(tmp_path):
    run_as_root("unshare", "--net", "--mount", "--pid", "--fork", "ip", "link", "add", "probe", "type", "bridge")
    root, _ = unpack(image("martlet-kafka-image"), tmp_path)
    for count in (1, 3):
        directory = tmp_path / f"nodes-{count}"
        directory.mkdir()
        result = subprocess.run(
            [sys.executable, str(SUPPORT / "image_nodes.py"), str(root), str(count), str(directory)],
            capture_output=True, text=True, timeout=600)
        assert result.returncode == 0, result.stdout + result.stderr


def compose(name, file, directory):
    """Starts a Compose file's services on an image, and then stops them."""
    run_as_root("unshare", "--net", "--mount", "--pid", "--fork", "ip", "link", "add", "probe", "type", "bridge")
    root, _ = unpack(image(name), directory)
    for created in (root / "proc", root / "dev", directory / "services"):
        created.mkdir(exist_ok=True)
    result = subprocess.run(
        [sys.executable, SUPPORT / "compose_nodes.py", root, file, directory / "services"],
        capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.parametrize("file", sorted(path.stem for path in (SUPPORT / "compose").glob("*.yaml")))
def test_typical_compose_files_start_and_create_their_topics(file, tmp_path):
    compose("martlet-kafka-image", SUPPORT / f"compose/{file}.yaml", tmp_path)


def test_documented_compose_file_starts_a_three_node_cluster(tmp_path):
    """An extra service creates a topic once the nodes are healthy. With the documented settings, creating the topic needs all three
    nodes, and producing to it needs two.
    """
    content = yaml.safe_load(re.search(r"```yaml\n(.*?)```", (ROOT / "Docs/getting-started/installation.md").read_text(), re.S)[1])
    nodes = list(content["services"])
    content["services"]["init"] = {
        "image": "martlet", "command": "topic create orders -b node1:19092",
        "depends_on": {node: {"condition": "service_healthy"} for node in nodes}}
    content["x-test"] = {"brokers": "node3:19092", "topics": ["orders"]}
    (tmp_path / "compose.yaml").write_text(yaml.safe_dump(content, sort_keys=False))
    compose("martlet-image", tmp_path / "compose.yaml", tmp_path)
    assert [node for node in nodes if (tmp_path / f"services/{node}/data/data/orders-0").is_dir()] == ["node1", "node2", "node3"]
