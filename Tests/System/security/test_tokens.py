"""Logins with tokens of an issuer (OAUTHBEARER), and logins that end while the connection stays."""
import subprocess
import time

import pytest
from confluent_kafka import Producer
from harness import BINARY, free_port, until
from issuer import Issuer
from logins import GuardedBroker, Login, aiokafka, confluent, kafka_python, martlet, round_trips
from raw_client import RawClient
from tls_fixtures import certificates  # noqa: F401


@pytest.fixture
def issuer(tmp_path):
    folder = tmp_path / "issuer"
    folder.mkdir()
    issuer = Issuer(folder)
    yield issuer
    issuer.close()


class Guarded(GuardedBroker):
    """Takes tokens of an issuer."""

    def __init__(self, folder, issuer, *settings):
        super().__init__(
            folder, "sasl.enabled.mechanisms=OAUTHBEARER,PLAIN",
            'listener.name.clients.plain.sasl.jaas.config=PlainLoginModule required user_alice="a" user_bob="b";',
            "listener.name.clients.oauthbearer.sasl.server.callback.handler.class="
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            f"sasl.oauthbearer.jwks.endpoint.url={issuer.keys_address}",
            "sasl.oauthbearer.expected.audience=martlet,other", f"sasl.oauthbearer.expected.issuer={issuer.address}", *settings)

    def list_by(self, properties):
        """Lists the topics with these properties of a login."""
        own = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"} | properties
        return self.run("topic", "list", "-o", "json", properties=own, text=True)

    def list_with(self, token):
        return self.list_by({"sasl.oauthbearer.token": token})


@pytest.fixture
def make_guarded(tmp_path, issuer):
    brokers = []

    def make(*settings, issuer=issuer):
        broker = Guarded(tmp_path / f"data{len(brokers)}", issuer, *settings)
        brokers.append(broker)
        return broker.start()

    yield make
    for broker in brokers:
        if broker.is_running():
            broker.kill()


def test_every_client_logs_in_with_a_token(make_guarded, issuer):
    guarded = make_guarded()
    login = Login("OAUTHBEARER", token=lambda: issuer.token("alice"))
    # kcat has no way to a token that somebody has signed.
    round_trips(guarded.guarded, login, confluent, kafka_python, aiokafka, martlet)
    confluent(guarded.guarded, "oidc", login, {
        "sasl.oauthbearer.method": "oidc", "sasl.oauthbearer.client.id": "robot",
        "sasl.oauthbearer.client.secret": "robot-secret", "sasl.oauthbearer.scope": "all",
        "sasl.oauthbearer.token.endpoint.url": issuer.token_address})
    assert issuer.token_address.removeprefix(issuer.address) in issuer.asked
    assert guarded.metric("martlet_logins_total", 'listener="CLIENTS"', "OAUTHBEARER", "accepted") >= 10


def test_our_own_client_has_tokens_from_everywhere(make_guarded, issuer, tmp_path):
    guarded = make_guarded()
    file = tmp_path / "token"
    file.write_text(issuer.token("alice") + "\n")
    url, client = "sasl.oauthbearer.token.endpoint.url", "sasl.oauthbearer.client"
    own = {url: issuer.token_address}
    module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
    for properties in (
            {"sasl.oauthbearer.token": issuer.token("alice")}, {url: f"file://{file}"},
            own | {f"{client}.id": "robot", f"{client}.secret": "robot-secret"},
            own | {f"{client}.credentials.client.id": "robot", f"{client}.credentials.client.secret": "robot-secret"},
            own | {"sasl.jaas.config": f'{module} required clientId="robot" clientSecret="robot-secret" scope="a b";'}):
        done = guarded.list_by(properties)
        assert done.returncode == 0, (properties, done)
    for secret, reason in (({f"{client}.secret": "wrong"}, "status 401"), ({}, "client.secret")):
        done = guarded.list_by(own | {f"{client}.id": "robot"} | secret)
        assert done.returncode != 0 and reason in done.stderr, done


def test_an_issuer_may_decode_the_secret(make_guarded, issuer):
    guarded = make_guarded()
    issuer.clients["ro:bot"] = "a+b %41ß"
    issuer.decodes = True
    own = {
        "sasl.oauthbearer.token.endpoint.url": issuer.token_address, "sasl.oauthbearer.client.id": "ro:bot",
        "sasl.oauthbearer.client.secret": "a+b %41ß"}
    assert guarded.list_by(own).returncode != 0
    done = guarded.list_by(own | {"sasl.oauthbearer.header.urlencode": "true"})
    assert done.returncode == 0, done


def test_a_token_that_has_just_ended_serves_as_long_as_it_is_accepted(make_guarded, issuer):
    """Clocks may differ: the connection is not closed at its first request."""
    guarded = make_guarded()
    client = RawClient(guarded.guarded)
    assert client.choose("OAUTHBEARER") == 0
    token = issuer.token("alice", exp=int(time.time()) - 5)
    code, _, life = client.show(f"n,,\1auth=Bearer {token}\1\1".encode())
    assert code == 0 and 0 < life <= 25_000 and client.metadata()


def test_what_must_fail_fails_as_it_says(make_guarded, issuer):
    guarded = make_guarded()
    issuer.add_key("secret", is_published=False)
    assert guarded.list_with(issuer.token("alice")).returncode == 0
    for token, reason in [
            (issuer.token("alice", aud="others"), "the token is for others: others"),
            (issuer.token("alice", aud=None), "the token is for others"),
            (issuer.token("alice", iss="http://else"), "the token is of another issuer"),
            (issuer.token("alice", key="secret"), "has no key 'secret'"),
            (issuer.token("alice", exp=int(time.time()) - 60), "the token has expired"),
            (issuer.token("alice", algorithm="none"), "the token has no signature"),
            (issuer.token("alice", algorithm="HS256"), "the token is signed by HS256"),
            (issuer.token(None), "names no user"), (issuer.token("x" * 4097), "the name of the user has 4097 bytes"),
            (issuer.token("alice")[:-8] + "AAAAAAAA", "the signature of the token is wrong")]:
        # The log has at most one refused login in a second.
        def is_refused(token=token, reason=reason):
            done = guarded.list_with(token)
            assert done.returncode != 0 and "the login failed: Authentication failed: invalid credentials" in done.stderr, done
            return reason in guarded.log.read_text()

        until(is_refused, 30, reason)
    log = guarded.log.read_text()
    assert "eyJ" not in log, "tokens stand in the log"
    assert guarded.metric("martlet_logins_total", "OAUTHBEARER", "refused") >= 9


def test_an_issuer_may_change_its_keys_and_may_be_away(make_guarded, issuer):
    guarded = make_guarded("sasl.oauthbearer.jwks.endpoint.refresh.ms=1000")
    assert guarded.list_with(issuer.token("alice")).returncode == 0
    # A token with a new key has the keys fetched at once.
    issuer.add_key("second")
    assert guarded.list_with(issuer.token("alice", key="second")).returncode == 0
    issuer.is_down = True
    until(lambda: "cannot fetch the keys" in guarded.log.read_text(), 30)
    assert guarded.list_with(issuer.token("alice", key="second")).returncode == 0
    # Keys that the issuer drops count no more.
    del issuer.keys["first"]
    issuer.is_down = False
    until(lambda: guarded.list_with(issuer.token("alice")).returncode != 0, 60)


def test_issuers_have_certificates(make_guarded, certificates, tmp_path):  # noqa: F811
    issuer = Issuer(tmp_path, certificate=certificates / "broker.pem")
    try:
        # The system does not trust the issuer.
        guarded = make_guarded(issuer=issuer)
        assert guarded.list_with(issuer.token("alice")).returncode != 0
        assert "cannot fetch the keys" in guarded.log.read_text()
        entry = "listener.name.clients.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required ssl.truststore.location="
        guarded = make_guarded(f'{entry}"{certificates}/ca.pem";', issuer=issuer)
        own = {"sasl.oauthbearer.token.endpoint.url": issuer.token_address, "sasl.oauthbearer.client.id": "robot",
               "sasl.oauthbearer.client.secret": "robot-secret"}
        assert guarded.list_by(own | {"https.ca.location": f"{certificates}/ca.pem"}).returncode == 0
        done = guarded.list_by(own)
        assert done.returncode != 0 and "certificate" in done.stderr, done
        done = guarded.list_by(own | {"https.ca.location": f"{certificates}/broker.p12"})
        assert done.returncode != 0 and "has no certificates in PEM" in done.stderr, done
    finally:
        issuer.close()


def test_unsigned_tokens_are_for_tests_alone(make_guarded, issuer):
    guarded = make_guarded("martlet.oauthbearer.accept.unsigned=true")
    assert "anybody can log in as any user" in guarded.log.read_text()
    kcat = subprocess.run(
        ["kcat", "-b", guarded.guarded, "-L", "-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.mechanism=OAUTHBEARER",
         "-X", "enable.sasl.oauthbearer.unsecure.jwt=true", "-X", "sasl.oauthbearer.config=principal=alice"],
        capture_output=True, text=True, timeout=60)
    assert kcat.returncode == 0 and "1 brokers" in kcat.stdout, kcat
    assert guarded.list_with(issuer.token("alice")).returncode == 0
    assert guarded.list_with(issuer.token("alice", aud="others")).returncode != 0


@pytest.mark.parametrize("settings, reason", [
    ([], "sasl.oauthbearer.jwks.endpoint.url is missing"),
    (["sasl.oauthbearer.jwks.endpoint.url=http://127.0.0.1:1/", "sasl.oauthbearer.expected.issuer=i"],
     "sasl.oauthbearer.expected.audience is missing"),
    (["sasl.oauthbearer.jwks.endpoint.url=file:///etc/passwd", "sasl.oauthbearer.expected.issuer=i",
      "sasl.oauthbearer.expected.audience=a"], "expected http://… or https://…"),
    (["listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=com.example.Own"], "must be one of"),
])
def test_rules_that_would_let_others_in_stop_the_start(tmp_path, settings, reason):
    words = [flag for setting in settings for flag in ("--set", setting)]
    done = subprocess.run(
        [str(BINARY), "broker", "--set", f"log.dirs={tmp_path}", "--set", "sasl.enabled.mechanisms=OAUTHBEARER", "--set",
         f"listeners=SASL_PLAINTEXT://127.0.0.1:{free_port()}", *words],
        capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and reason in done.stderr.replace(": is missing", " is missing"), done.stderr


def test_a_login_ends_unless_the_client_logs_in_again(make_guarded, issuer):
    guarded = make_guarded("listener.name.clients.plain.connections.max.reauth.ms=3000")

    def over():
        return guarded.metric("martlet_login_sessions_ended_total", "CLIENTS")

    silent, other, changed, loyal = (RawClient(guarded.guarded) for _ in range(4))
    for client in (silent, other, changed, loyal):
        assert client.login("alice", "a") == (0, 3000)
        assert client.metadata()
    # The first further login may come at once, since a token may end soon. A second one within a second is out of place.
    assert loyal.login("alice", "a") == (0, 3000) and loyal.metadata()
    assert loyal.login("alice", "a")[0] == 34 and loyal.metadata()
    began = time.monotonic()
    until(lambda: time.monotonic() - began > 1)
    assert loyal.login("alice", "a") == (0, 3000) and loyal.metadata()
    # Nobody becomes another, or changes the mechanism.
    assert other.login("bob", "b")[0] == 58 and not other.metadata()
    assert changed.login("alice", "a", "OAUTHBEARER")[0] == 58 and not changed.metadata()
    until(lambda: over() >= 1, 30)
    assert not silent.metadata()
    until(lambda: over() >= 2, 30)
    assert loyal.login("alice", "a") == (0, 3000) and loyal.metadata()
    assert "the client has not logged in again" in guarded.log.read_text()
    # A login by a token ends with the token, and with what clocks may differ by.
    client = RawClient(guarded.guarded)
    assert client.choose("OAUTHBEARER") == 0
    code, answer, life = client.show(f"n,,\1auth=Bearer {issuer.token('alice')}\1\1".encode())
    assert (code, answer) == (0, b"") and 230_000 < life <= 330_000


def test_a_short_login_may_be_renewed_after_half_its_life(make_guarded):
    client = RawClient(make_guarded("connections.max.reauth.ms=1000").guarded)
    assert client.login("alice", "a") == (0, 1000)
    for _ in range(3):
        assert client.login("alice", "a") == (0, 1000)
        began = time.monotonic()
        until(lambda began=began: time.monotonic() - began > 0.55)


def test_clients_that_stay_log_in_again(make_guarded, issuer):
    """For three lives of a login, nobody loses a connection in the middle of its work."""
    # librdkafka logs in again when a tenth of the life is left.
    guarded = make_guarded("connections.max.reauth.ms=6000")
    settings = {
        "bootstrap.servers": guarded.guarded, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
        "sasl.username": "alice", "sasl.password": "a"}
    errors = []
    producer = Producer(settings | {"error_cb": errors.append})
    assert guarded.run("topic", "create", "own", properties={key: settings[key] for key in list(settings)[1:]}).returncode == 0
    consumer = subprocess.Popen(
        [str(BINARY), "consume", "own", "-b", guarded.guarded, "--offset", "start", "-X", "security.protocol=SASL_PLAINTEXT", "-X",
         "sasl.mechanism=PLAIN", "-X", "sasl.username=alice", "-X", "sasl.password=a"],
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    began = time.monotonic()
    count = 0
    accepted = 0
    try:
        while time.monotonic() - began < 19:
            producer.produce("own", b"%d" % count)
            assert producer.flush(30) == 0
            assert int(consumer.stdout.readline()) == count
            count += 1
        accepted = guarded.metric("martlet_logins_total", "PLAIN", "accepted")
    finally:
        consumer.kill()
        assert "closed" not in consumer.communicate()[1]
    assert accepted >= 6 and guarded.metric("martlet_login_sessions_ended_total") == 0
    assert not errors and "has not logged in again" not in guarded.log.read_text()
