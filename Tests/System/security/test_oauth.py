"""SASL/OAUTHBEARER authentication, and session expiry and reauthentication on open connections."""
import subprocess
import time

import pytest
from command_line import run_martlet
from confluent_kafka import Producer
from harness import BINARY, free_port, until
from issuer import Issuer
from sasl_clients import SaslBroker, Login, aiokafka, confluent, kafka_python, martlet, round_trips
from raw_client import RawClient
from tls_fixtures import certificates  # noqa: F401


@pytest.fixture
def issuer(tmp_path):
    directory = tmp_path / "issuer"
    directory.mkdir()
    issuer = Issuer(directory)
    yield issuer
    issuer.close()


class OAuthBroker(SaslBroker):
    """A broker that accepts OAuth tokens from `issuer`."""

    def __init__(self, directory, issuer, *settings):
        super().__init__(
            directory, "sasl.enabled.mechanisms=OAUTHBEARER,PLAIN",
            'listener.name.clients.plain.sasl.jaas.config=PlainLoginModule required user_alice="a" user_bob="b";',
            "listener.name.clients.oauthbearer.sasl.server.callback.handler.class="
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            f"sasl.oauthbearer.jwks.endpoint.url={issuer.keys_address}",
            "sasl.oauthbearer.expected.audience=martlet,other", f"sasl.oauthbearer.expected.issuer={issuer.address}", *settings)

    def list_topics(self, properties):
        """Lists topics using the given authentication properties."""
        own = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"} | properties
        return self.run("topic", "list", "-o", "json", properties=own, text=True)

    def list_with_token(self, token):
        return self.list_topics({"sasl.oauthbearer.token": token})


@pytest.fixture
def make_oauth_broker(tmp_path, issuer):
    brokers = []

    def make(*settings, issuer=issuer):
        broker = OAuthBroker(tmp_path / f"data{len(brokers)}", issuer, *settings)
        brokers.append(broker)
        return broker.start()

    yield make
    for broker in brokers:
        if broker.is_running():
            broker.kill()


def test_every_client_authenticates_with_an_oauth_token(make_oauth_broker, issuer):
    broker = make_oauth_broker()
    login = Login("OAUTHBEARER", token=lambda: issuer.token("alice"))
    # kcat has no way to supply a signed token.
    round_trips(broker.sasl_address, login, confluent, kafka_python, aiokafka, martlet)
    confluent(broker.sasl_address, "oidc", login, {
        "sasl.oauthbearer.method": "oidc", "sasl.oauthbearer.client.id": "robot",
        "sasl.oauthbearer.client.secret": "robot-secret", "sasl.oauthbearer.scope": "all",
        "sasl.oauthbearer.token.endpoint.url": issuer.token_address})
    assert issuer.token_address.removeprefix(issuer.address) in issuer.requested
    assert broker.metric("martlet_logins_total", 'listener="CLIENTS"', "OAUTHBEARER", "accepted") >= 10


def test_cli_supports_every_token_source(make_oauth_broker, issuer, tmp_path):
    broker = make_oauth_broker()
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
        result = broker.list_topics(properties)
        assert result.returncode == 0, (properties, result)
    for secret, reason in (({f"{client}.secret": "wrong"}, "status 401"), ({}, "client.secret")):
        result = broker.list_topics(own | {f"{client}.id": "robot"} | secret)
        assert result.returncode != 0 and reason in result.stderr, result


def test_client_credentials_can_be_url_encoded(make_oauth_broker, issuer):
    broker = make_oauth_broker()
    issuer.clients["ro:bot"] = "a+b %41ß"
    issuer.decodes = True
    own = {
        "sasl.oauthbearer.token.endpoint.url": issuer.token_address, "sasl.oauthbearer.client.id": "ro:bot",
        "sasl.oauthbearer.client.secret": "a+b %41ß"}
    assert broker.list_topics(own).returncode != 0
    result = broker.list_topics(own | {"sasl.oauthbearer.header.urlencode": "true"})
    assert result.returncode == 0, result


def test_just_expired_token_is_usable_within_the_allowed_clock_skew(make_oauth_broker, issuer):
    """The token is accepted to allow for clock skew, so the connection must not be closed on its first request."""
    broker = make_oauth_broker()
    client = RawClient(broker.sasl_address)
    assert client.sasl_handshake("OAUTHBEARER") == 0
    token = issuer.token("alice", exp=int(time.time()) - 5)
    code, _, lifetime_ms = client.sasl_authenticate(f"n,,\1auth=Bearer {token}\1\1".encode())
    assert code == 0 and 0 < lifetime_ms <= 25_000 and client.metadata()


def test_invalid_tokens_are_rejected_and_the_reason_is_logged(make_oauth_broker, issuer):
    broker = make_oauth_broker()
    issuer.add_key("secret", is_published=False)
    assert broker.list_with_token(issuer.token("alice")).returncode == 0
    for token, reason in [
            (issuer.token("alice", aud="others"), "the token has an unexpected audience (aud): others"),
            (issuer.token("alice", aud=None), "the token has an unexpected audience (aud)"),
            (issuer.token("alice", iss="http://else"), "the token has an unexpected issuer (iss)"),
            (issuer.token("alice", key="secret"), "signing key 'secret' is not in the issuer's JWKS"),
            (issuer.token("alice", exp=int(time.time()) - 60), "the token has expired"),
            (issuer.token("alice", algorithm="none"), "the token has no signature"),
            (issuer.token("alice", algorithm="HS256"), "the token uses the unsupported signature algorithm HS256"),
            (issuer.token(None), "has no user name"), (issuer.token("x" * 4097), "the user name has 4097 bytes"),
            (issuer.token("alice")[:-8] + "AAAAAAAA", "the token's signature is invalid")]:
        # The broker logs at most one authentication failure per second, so retry.
        def is_refused(token=token, reason=reason):
            result = broker.list_with_token(token)
            assert result.returncode != 0, result
            assert "authentication failed: Authentication failed: invalid credentials" in result.stderr, (
                result
            )
            return reason in broker.log.read_text()

        until(is_refused, 30, reason)
    log = broker.log.read_text()
    assert "eyJ" not in log, "tokens stand in the log"
    assert broker.metric("martlet_logins_total", "OAUTHBEARER", "refused") >= 9


def test_issuer_key_rotation_and_outages_are_tolerated(make_oauth_broker, issuer):
    broker = make_oauth_broker("sasl.oauthbearer.jwks.endpoint.refresh.ms=1000")
    assert broker.list_with_token(issuer.token("alice")).returncode == 0
    # A token signed with an unknown key triggers an immediate JWKS refresh.
    issuer.add_key("second")
    assert broker.list_with_token(issuer.token("alice", key="second")).returncode == 0
    issuer.is_down = True
    until(lambda: "cannot fetch the token issuer's signing keys" in broker.log.read_text(), 30)
    assert broker.list_with_token(issuer.token("alice", key="second")).returncode == 0
    # Keys that the issuer has removed are no longer accepted.
    del issuer.keys["first"]
    issuer.is_down = False
    until(lambda: broker.list_with_token(issuer.token("alice")).returncode != 0, 60)
    issuer.keys.clear()
    until(lambda: broker.list_with_token(issuer.token("alice", key="second")).returncode != 0, 20)


def test_issuer_tls_certificate_is_verified(make_oauth_broker, certificates, tmp_path):  # noqa: F811
    issuer = Issuer(tmp_path, certificate=certificates / "broker.pem")
    try:
        # The system truststore does not contain the issuer's CA.
        broker = make_oauth_broker(issuer=issuer)
        assert broker.list_with_token(issuer.token("alice")).returncode != 0
        assert "cannot fetch the token issuer's signing keys" in broker.log.read_text()
        entry = "listener.name.clients.oauthbearer.sasl.jaas.config=OAuthBearerLoginModule required ssl.truststore.location="
        broker = make_oauth_broker(f'{entry}"{certificates}/ca.pem";', issuer=issuer)
        own = {"sasl.oauthbearer.token.endpoint.url": issuer.token_address, "sasl.oauthbearer.client.id": "robot",
               "sasl.oauthbearer.client.secret": "robot-secret"}
        assert broker.list_topics(own | {"https.ca.location": f"{certificates}/ca.pem"}).returncode == 0
        result = broker.list_topics(own)
        assert result.returncode != 0 and "certificate" in result.stderr, result
        result = broker.list_topics(own | {"https.ca.location": f"{certificates}/broker.p12"})
        assert result.returncode != 0 and "has no PEM certificates" in result.stderr, result
    finally:
        issuer.close()


def test_unsigned_tokens_can_be_enabled_for_testing(make_oauth_broker, issuer):
    broker = make_oauth_broker("martlet.oauthbearer.accept.unsigned=true")
    assert "anyone can authenticate as any user" in broker.log.read_text()
    kcat = subprocess.run(
        ["kcat", "-b", broker.sasl_address, "-L", "-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.mechanism=OAUTHBEARER",
         "-X", "enable.sasl.oauthbearer.unsecure.jwt=true", "-X", "sasl.oauthbearer.config=principal=alice"],
        capture_output=True, text=True, timeout=60)
    assert kcat.returncode == 0 and "1 brokers" in kcat.stdout, kcat
    assert broker.list_with_token(issuer.token("alice")).returncode == 0
    assert broker.list_with_token(issuer.token("alice", aud="others")).returncode != 0


@pytest.mark.parametrize("settings, reason", [
    ([], "sasl.oauthbearer.jwks.endpoint.url is missing"),
    (["sasl.oauthbearer.jwks.endpoint.url=http://127.0.0.1:1/", "sasl.oauthbearer.expected.issuer=i"],
     "sasl.oauthbearer.expected.audience is missing"),
    (["sasl.oauthbearer.jwks.endpoint.url=file:///etc/passwd", "sasl.oauthbearer.expected.issuer=i",
      "sasl.oauthbearer.expected.audience=a"], "expected http://… or https://…"),
    (["listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=com.example.Own"], "must be one of"),
])
def test_insecure_oauth_settings_prevent_startup(tmp_path, settings, reason):
    args = [flag for setting in settings for flag in ("--set", setting)]
    result = run_martlet("broker", "--set", f"log.dirs={tmp_path}", "--set", "sasl.enabled.mechanisms=OAUTHBEARER",
                         "--set", f"listeners=SASL_PLAINTEXT://127.0.0.1:{free_port()}", *args, check=False, timeout=60)
    assert result.returncode == 1 and reason in result.stderr.replace(": is missing", " is missing"), result.stderr


def test_session_expires_unless_the_client_reauthenticates(make_oauth_broker, issuer):
    broker = make_oauth_broker("listener.name.clients.plain.connections.max.reauth.ms=3000")

    def expired_sessions():
        return broker.metric("martlet_login_sessions_ended_total", "CLIENTS")

    silent, other, changed, renewing = (RawClient(broker.sasl_address) for _ in range(4))
    for client in (silent, other, changed, renewing):
        assert client.login("alice", "a") == (0, 3000)
        assert client.metadata()
    # The first reauthentication may come immediately, since a token may be about to expire. Another within one second fails with
    # ILLEGAL_SASL_STATE.
    assert renewing.login("alice", "a") == (0, 3000) and renewing.metadata()
    assert renewing.login("alice", "a")[0] == 34 and renewing.metadata()
    started = time.monotonic()
    until(lambda: time.monotonic() - started > 1)
    assert renewing.login("alice", "a") == (0, 3000) and renewing.metadata()
    # Reauthentication cannot change the principal or the mechanism.
    assert other.login("bob", "b")[0] == 58 and not other.metadata()
    assert changed.login("alice", "a", "OAUTHBEARER")[0] == 58 and not changed.metadata()
    until(lambda: expired_sessions() >= 1, 30)
    assert not silent.metadata()
    until(lambda: expired_sessions() >= 2, 30)
    assert renewing.login("alice", "a") == (0, 3000) and renewing.metadata()
    assert "the client did not reauthenticate" in broker.log.read_text()
    # An OAuth session lasts until the token expires, plus the allowed clock skew.
    client = RawClient(broker.sasl_address)
    assert client.sasl_handshake("OAUTHBEARER") == 0
    code, response, lifetime_ms = client.sasl_authenticate(f"n,,\1auth=Bearer {issuer.token('alice')}\1\1".encode())
    assert (code, response) == (0, b"") and 230_000 < lifetime_ms <= 330_000


def test_short_session_can_be_renewed_after_half_its_lifetime(make_oauth_broker):
    client = RawClient(make_oauth_broker("connections.max.reauth.ms=1000").sasl_address)
    assert client.login("alice", "a") == (0, 1000)
    for _ in range(3):
        assert client.login("alice", "a") == (0, 1000)
        started = time.monotonic()
        until(lambda started=started: time.monotonic() - started > 0.55)


def test_long_lived_clients_reauthenticate(make_oauth_broker, issuer):
    """No active client loses its connection during three session lifetimes."""
    # librdkafka reauthenticates when 10% of the session lifetime remains.
    broker = make_oauth_broker("connections.max.reauth.ms=6000")
    settings = {
        "bootstrap.servers": broker.sasl_address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
        "sasl.username": "alice", "sasl.password": "a"}
    errors = []
    producer = Producer(settings | {"error_cb": errors.append})
    assert broker.run("topic", "create", "own", properties={key: settings[key] for key in list(settings)[1:]}).returncode == 0
    consumer = subprocess.Popen(
        [str(BINARY), "consume", "own", "-b", broker.sasl_address, "--offset", "start", "-X",
         "security.protocol=SASL_PLAINTEXT", "-X",
         "sasl.mechanism=PLAIN", "-X", "sasl.username=alice", "-X", "sasl.password=a"],
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    started = time.monotonic()
    count = 0
    accepted = 0
    try:
        while time.monotonic() - started < 19:
            producer.produce("own", b"%d" % count)
            assert producer.flush(30) == 0
            assert int(consumer.stdout.readline()) == count
            count += 1
            # Limits the rate, since the loop would otherwise take a whole core.
            producer.poll(0.01)
        accepted = broker.metric("martlet_logins_total", "PLAIN", "accepted")
    finally:
        consumer.kill()
        assert "closed" not in consumer.communicate()[1]
    assert accepted >= 6 and broker.metric("martlet_login_sessions_ended_total") == 0
    assert not errors and "did not reauthenticate" not in broker.log.read_text()
