"""Tiered storage faults and credential sources.

Covers a bucket that is unavailable, slow, full or read-only, has clock skew or belongs to another cluster.
"""
import datetime
import json
import shutil
import subprocess
import threading
import time

import pytest
from admin_listener import admin_port, send_request
from bucket_fixtures import (  # noqa: F401
    create,
    fill,
    health,
    key,
    wait_until_offloaded,
    make_tiered,
    metric,
    node,
    numbers,
    offset,
    read,
    reader,
    restart,
    send,
    store,
)
from command_line import martlet, run_martlet
from harness import until
from stores import KEY, SECRET, FaultyStore

# ruff: noqa: F811


def test_local_records_are_served_while_the_bucket_is_unavailable(node, store):
    fill(node)
    store.fault = lambda *_: "drop"
    restart(node, "kill")
    send(node, "t", range(400, 800))
    assert read(node, "t", "-o", "400") == list(range(400, 800))
    waiting = reader(node, "t")
    until(lambda: "the store does not respond" in health(node))
    assert "check that it is running" in health(node) and "a bucket request failed" in node.log.read_text()
    assert "the store does not respond" in martlet(node, "doctor", check=False).stdout
    until(lambda: b"the store does not respond" in send_request(admin_port(node), "/console/")[2])
    assert waiting.poll() is None and [offset(node, "t", timestamp) for timestamp in (-2, -4)] == [0, 400]
    store.fault = lambda *_: None
    assert numbers(waiting) == list(range(800))
    wait_until_offloaded(node, "t")
    until(lambda: "bucket" not in (report := health(node)) and "tiered storage" not in report)


def test_retention_frees_disk_space_while_the_bucket_is_unavailable(node, store):
    fill(node)
    store.fault = lambda *_: "drop"
    send(node, "t", range(400, 1400))
    martlet(node, "topic", "set", "t", "retention.bytes=50000", "-y")
    until(lambda: offset(node, "t", -2) > 1000)
    store.fault = lambda *_: None
    wait_until_offloaded(node, "t")
    until(lambda: all(int(name.split("/")[-1][:20]) > 1000 for name in store.names(".log")))


@pytest.mark.parametrize(("refusal", "expected_text"), [
    ((507, "XMinioStorageFull"), "the store is full"), ((403, "AccessDenied"), "s3:PutObject"),
                                                ((503, "SlowDown"), "fewer requests")])
def test_bucket_that_rejects_uploads_stays_readable_and_local_segments_are_kept(node, store, refusal, expected_text):
    fill(node)
    store.fault = lambda method, _: refusal if method == "PUT" else None
    send(node, "t", range(400, 800))
    until(lambda: expected_text in health(node))
    assert read(node, "t") == list(range(800)) and offset(node, "t", -4) == 400
    assert metric(node, "martlet_bucket_pending_bytes") > 30_000
    store.fault = lambda *_: None
    wait_until_offloaded(node, "t")
    assert read(node, "t") == list(range(800))


def test_health_reports_a_store_that_rejects_only_segment_uploads(node, store):
    store.fault = lambda method, name: (413, "EntityTooLarge") if method == "PUT" and name.endswith(".log") else None
    create(node, "t")
    send(node, "t", range(400))
    until(lambda: "the store refuses a request" in health(node))


def test_object_is_not_uploaded_again_when_only_listing_fails(node, store):
    fill(node)
    refused = []
    store.fault = lambda _, name: None if name else refused.append(name) or (403, "AccessDenied")
    send(node, "t", range(400, 800))
    until(lambda: len(refused) > 12)
    store.fault = lambda *_: None
    wait_until_offloaded(node, "t")
    assert {store.counts["PUT", name] for name in store.names(".log")} == {1}
    bases = [name.split("/")[-1][:20] for name in store.names(".log")]
    assert len(bases) == len(set(bases))


def test_empty_listing_pages_and_a_new_default_cleanup_policy_hide_no_records(node, store):
    store.has_versions = True
    fill(node)
    martlet(node, "cluster", "set", "log.cleanup.policy=compact", "-y")
    restart(node)
    assert read(node, "t") == list(range(400))


def test_segment_without_its_metadata_object_is_reported(node, store):
    fill(node)
    del store.objects[store.names("/facts/")[0]]
    result = martlet(node, "consume", "t", "--offset", "start", "-e", check=False)
    assert result.returncode != 0 and not result.stdout and "its metadata is missing" in node.log.read_text()


def test_removing_a_quota_unblocks_throttled_transfers(node, store):
    keys = [f"remote.log.manager.{kind}.max.bytes.per.second" for kind in ("copy", "fetch")]
    martlet(node, "cluster", "set", *(f"{name}=1" for name in keys))
    create(node, "t")
    send(node, "t", range(400))
    until(lambda: store.names(".log"))
    martlet(node, "cluster", "unset", keys[0])
    wait_until_offloaded(node, "t")
    waiting = reader(node, "t")
    until(lambda: metric(node, 'martlet_bucket_bytes_total{operation="read"}'))
    martlet(node, "cluster", "unset", keys[1])
    assert numbers(waiting) == list(range(400))


def test_slow_bucket_does_not_delay_local_reads(node, store):
    fill(node)
    requested, released = threading.Event(), threading.Event()

    def hold(method, name):
        if method == "GET" and name.endswith(".log"):
            requested.set()
            released.wait(120)
    store.fault = hold
    waiting = reader(node, "t", "-c", "400", "-X", "fetch.wait.max.ms=10")
    assert requested.wait(120)
    try:
        # A single fetch covers both the remote partition and the local one.
        martlet(node, "topic", "create", "warm")
        send(node, "warm", range(100))
        result = martlet(node, "consume", "t", "warm", "--offset", "start", "-n", "100", "-f", "%t\\n")
        assert result.stdout.split() == ["warm"] * 100 and waiting.poll() is None
    finally:
        released.set()
    assert numbers(waiting) == list(range(400))


def test_requests_compensate_for_object_store_clock_skew(store, make_tiered):
    store.clock = 7200
    node = make_tiered(store)
    fill(node)
    store.clock = -7200
    assert read(node, "t") == list(range(400))
    assert "clock skew detected between this machine and the object store" in node.log.read_text()


def test_expired_credentials_are_reloaded_from_the_shared_credentials_file(store, make_tiered, tmp_path, monkeypatch):
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.setenv("AWS_PROFILE", "brokers")
    node = make_tiered(store)
    until(lambda: "there are no credentials" in health(node))
    (tmp_path / ".aws").mkdir()

    def save(name):
        text = f"[default]\r\naws_access_key_id=no\r\n[brokers]\r\naws_access_key_id = {name}\r\n"
        text += f"aws_secret_access_key = {SECRET}\r\n"
        (tmp_path / ".aws/new").write_text(text, encoding="utf-16")
        (tmp_path / ".aws/new").rename(tmp_path / ".aws/credentials")
    save(KEY)
    fill(node)
    store.secrets = {KEY: None, "next": SECRET}
    waiting = reader(node, "t")
    until(lambda: "the key has expired" in health(node))
    save("next")
    assert numbers(waiting) == list(range(400))
    assert "profile [brokers] in" in node.log.read_text() and SECRET not in node.log.read_text()


@pytest.mark.parametrize("source", ["identity", "container", "instance"])
def test_temporary_credentials_are_fetched_and_refreshed(source, store, make_tiered, tmp_path, monkeypatch):
    given = []

    def issue(is_allowed, form):
        if not is_allowed:
            return 403, "AccessDenied"
        given.append(f"key{len(given)}")
        store.secrets[given[-1]], store.tokens[given[-1]] = SECRET, "to/ken+"
        end = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=4)).strftime("%Y-%m-%dT%H:%M:%SZ")
        fields = {"AccessKeyId": given[-1], "SecretAccessKey": SECRET, "SessionToken": "to/ken+", "Token": "to/ken+",
                  "Expiration": end}
        return 200, ("".join(f"<{name}>{text}</{name}>" for name, text in fields.items()) if form == "xml"
                     else json.dumps(fields)).encode()
    roles = "/latest/meta-data/iam/security-credentials/"
    store.secrets, store.pages = {}, {
        "/": lambda _, body: issue(b"WebIdentityToken=a.b%2Bc" in body and b"RoleArn=arn%3Arole" in body, "xml"),
        "/container": lambda headers, _: issue(headers["authorization"] == "a.b+c", "json"),
        "/latest/api/token": lambda *_: (200, b"session"), roles: lambda *_: (200, b"broker\n"),
        roles + "broker": lambda headers, _: issue(headers["x-aws-ec2-metadata-token"] == "session", "json")}
    (tmp_path / "token").write_text("a.b+c\n")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    here, token = f"http://127.0.0.1:{store.port}", str(tmp_path / "token")
    for name, text in {"WEB_IDENTITY_TOKEN_FILE": token, "ROLE_ARN": "arn:role", "ENDPOINT_URL_STS": here,
                       "CONTAINER_CREDENTIALS_FULL_URI": f"{here}/container",
                       "CONTAINER_AUTHORIZATION_TOKEN_FILE": token, "EC2_METADATA_SERVICE_ENDPOINT": here}.items():
        monkeypatch.setenv(f"AWS_{name}", text)
    node = make_tiered(store, f"martlet.remote.credentials={source.replace('identity', 'auto')}")
    fill(node, 100)
    until(lambda: len(given) >= 2)
    assert read(node, "t") == list(range(100)) and source in node.log.read_text().split("loaded S3 credentials")[1].splitlines()[0]


def test_hanging_credential_source_blocks_nothing_while_credentials_are_valid(store, make_tiered, monkeypatch):
    requested, finished = [], threading.Event()

    def issue(*_):
        requested.append(True)
        if len(requested) > 1:
            finished.wait(120)
        end = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=20)).strftime("%Y-%m-%dT%H:%M:%SZ")
        return 200, json.dumps({"AccessKeyId": KEY, "SecretAccessKey": SECRET, "Token": "t", "Expiration": end}).encode()
    store.tokens[KEY], store.pages = "t", {"/container": issue}
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"http://127.0.0.1:{store.port}/container")
    node = make_tiered(store, "martlet.remote.credentials=container")
    try:
        fill(node, 100)
        until(lambda: len(requested) > 1)
        assert read(node, "t") == list(range(100))
    finally:
        finished.set()


def test_a_web_identity_token_is_not_sent_to_a_custom_store(store, make_tiered, tmp_path, monkeypatch):
    received = []
    store.pages = {"/": lambda _, body: received.append(body) or (403, "AccessDenied")}
    (tmp_path / "token").write_text("a.b+c\n")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
    node = make_tiered(store)
    until(lambda: received or "AWS_ENDPOINT_URL_STS" in node.log.read_text())
    assert not received


def test_a_request_for_encrypted_uploads_is_refused():
    setting = "rsm.config.encryption.enabled=true"
    result = run_martlet("config", "check", "--set", setting, check=False, timeout=None)
    assert result.returncode != 0 and "could weaken security" in result.stderr


def test_store_with_a_self_signed_certificate(make_tiered, tmp_path):
    files = (tmp_path / "store.pem", tmp_path / "store.key")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-out", files[0],
                    "-keyout", files[1], "-subj", "/CN=store", "-addext", "subjectAltName=IP:127.0.0.1"], check=True,
                   capture_output=True)
    store = FaultyStore(files)
    try:
        node = make_tiered(store)
        until(lambda: "set martlet.remote.ca.file to its CA certificate" in health(node))
        node.settings.append(f"martlet.remote.ca.file={files[0]}")
        restart(node)
        fill(node, 100)
        assert read(node, "t") == list(range(100))
    finally:
        store.close()


def test_wrong_bucket_or_prefix_loses_no_records(node, store):
    fill(node)
    good = list(node.settings)
    for setting, expected_text in [("rsm.config.storage.s3.bucket.name=other", "there is no such bucket"),
                           ("rsm.config.key.prefix=other/", "not the one that this cluster has written to")]:
        node.settings = [*good, setting]
        restart(node)
        until(lambda: expected_text in health(node))  # noqa: B023
        assert offset(node, "t", -2) == 0 and not store.names("other/")
    node.settings = good
    restart(node)
    assert read(node, "t") == list(range(400))


def test_cloned_cluster_does_not_modify_the_bucket(node, store, make_tiered, tmp_path):
    fill(node)
    node.stop()
    shutil.copytree(node.directory, tmp_path / "copy/data")
    node.start()
    owner = store.names("owner")[0]
    seen = set()
    # Wait for two rotations, because the clone may also know the next owner token.
    until(lambda: seen.add(store.objects[owner]) or len(seen) >= 3)
    copy = make_tiered(store, "martlet.remote.purge.delay.ms=0", directory="copy")
    assert read(copy, "t") == list(range(400))
    martlet(copy, "topic", "delete", "t", "-y")
    until(lambda: "another cluster with the same id owns it" in health(copy))
    assert read(node, "t") == list(range(400)) and "another cluster" not in health(node)


def test_missing_and_damaged_objects_are_reported_and_never_skipped(node, store):
    fill(node, 1000)
    names = store.names(".log")
    bases = [int(name.split("/")[-1][:20]) for name in names]
    with store.lock:
        del store.objects[names[0]], store.objects[names[2]]
        store.objects[names[4]] = store.objects[names[4]][:100] + b"y" + store.objects[names[4]][101:]
    restart(node)
    until(lambda: f"cannot find {bases[1] + bases[3] - bases[2]} records of topic t on disk" in health(node))
    for start, end in [(0, 0), (bases[1], bases[2]), (bases[3], bases[4])]:
        result = martlet(node, "consume", "t", "--offset", str(start), "-e", "-f", "%o\\n", check=False)
        assert result.returncode != 0 and result.stdout.split() == [str(number) for number in range(start, end)]
    assert "an object is damaged" in node.log.read_text()
    martlet(node, "topic", "delete-records", "t", "--offset", str(bases[5]), "--execute")
    assert read(node, "t") == list(range(bases[5], 1000))
    until(lambda: "cannot find" not in health(node))


def test_quotas_throttle_uploads_and_remote_reads(store, make_tiered):
    node = make_tiered(store, *(f"remote.log.manager.{kind}.max.bytes.per.second=60000" for kind in ("copy", "fetch")))
    started = time.monotonic()
    fill(node, 1000)
    uploaded, size = time.monotonic(), sum(len(store.objects[name]) for name in store.names(".log"))
    assert read(node, "t") == list(range(1000))
    # The last object and the last chunk are charged to the quota only after they are transferred.
    assert uploaded - started >= (size - 30_000) / 60_000 and time.monotonic() - uploaded >= (size - 8000) / 60_000


def test_invalid_tiering_settings_explain_the_expected_values(broker):
    refused = martlet(broker, "topic", "create", "t", "-c", "remote.storage.enable=true", check=False)
    assert "remote.log.storage.system.enable=true on all nodes" in refused.stderr
    assert "it has no bucket" in martlet(broker, "topic", "restore", check=False).stderr
    for settings, expected_text in [([], "requires rsm.config.storage.s3.bucket.name"), (["bucket.name=s3://segments"], "without s3://"),
                            (["bucket.name=b", "endpoint.url=minio:9000"], "such as https://")]:
        flags = [word for setting in settings for word in ("--set", f"rsm.config.storage.s3.{setting}")]
        result = run_martlet("config", "check", "--set", "remote.log.storage.system.enable=true", *flags, check=False, timeout=None)
        assert result.returncode != 0 and expected_text in result.stdout + result.stderr
