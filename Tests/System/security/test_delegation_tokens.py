"""Delegation tokens (KIP-48): programs log in for a user without the password."""
import json
import struct
import time

import pytest
from harness import until
from kafka.net.sasl import scram
from logins import Login, aiokafka, confluent, kafka_python, kcat, martlet, round_trips
from raw_client import RawClient
from sasl_fixtures import Guarded

SECRET = "delegation.token.secret.key=one-for-all-nodes"
RULES = ("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
PASSWORDS = {"alice": "al=ice, secret", "bob": "b"}
# Errors by their numbers in the protocol.
DISABLED, NOT_FOUND, NOT_OWNER, NOT_ALLOWED, NOT_AUTHORIZED, EXPIRED, WRONG_TYPE = 61, 62, 63, 64, 65, 66, 67


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


class Client(RawClient):
    """Asks for tokens by hand, so that every error shows."""

    def __init__(self, guarded, user=None):
        super().__init__(guarded.guarded if user else guarded.address)
        if user:
            assert self.login(user, PASSWORDS[user])[0] == 0

    def create(self, renewers=(), life=-1):
        """The error, the last end, the id and the secret of a new token."""
        body = struct.pack(">i", len(renewers)) + b"".join(text(kind) + text(name) for kind, name in renewers)
        self.request(38, 1, body + struct.pack(">q", life))
        response = self.response()
        code, = struct.unpack_from(">h", response)
        rest = response[2:]
        for _ in range(2):
            rest = rest[2 + struct.unpack_from(">h", rest)[0]:]
        _, _, end, size = struct.unpack_from(">qqqh", rest)
        rest = rest[26:]
        token, rest = rest[:size].decode(), rest[size:]
        return code, end, token, rest[4:4 + struct.unpack_from(">i", rest)[0]]

    def change(self, key, secret, period):
        """The error and the new end, after Renew (39) or Expire (40)."""
        self.request(key, 1, struct.pack(">i", len(secret)) + secret + struct.pack(">q", period))
        return struct.unpack_from(">hq", self.response())

    def renew(self, secret, period=-1):
        return self.change(39, secret, period)

    def expire(self, secret, period=-1):
        return self.change(40, secret, period)


@pytest.fixture
def make_guarded(tmp_path):
    brokers = []

    def make(*settings):
        brokers.append(Guarded(tmp_path / f"data{len(brokers)}", *settings))
        return brokers[-1].start()

    yield make
    for broker in brokers:
        if broker.is_running():
            broker.kill()


def new_token(guarded, *words, user="alice"):
    """A token by our own command, as a login."""
    done = guarded.command("token", "create", "-o", "json", *words, user=user, password=PASSWORDS[user])
    assert done.returncode == 0, done
    token = json.loads(done.stdout)
    return token, Login("SCRAM-SHA-256", token["id"], token["secret"])


def test_every_client_logs_in_with_a_token(make_guarded, monkeypatch):
    guarded = make_guarded(SECRET)
    _, login = new_token(guarded)
    # These clients cannot say that they have a token, as KIP-48 wants it.
    round_trips(guarded.guarded, login, confluent, aiokafka, kcat, martlet)
    round_trips(guarded.guarded, Login("SCRAM-SHA-512", login.user, login.password), confluent, kafka_python)

    # As Java's clients log in.
    first = scram.ScramClient.first_message

    def with_extension(self):
        message = first(self) + b",tokenauth=true"
        self.auth_message += b",tokenauth=true"
        return message

    monkeypatch.setattr(scram.ScramClient, "first_message", with_extension)
    kafka_python(guarded.guarded, "extension", login)


def test_a_command_makes_the_properties_of_a_client(make_guarded, tmp_path):
    guarded = make_guarded(SECRET)
    done = guarded.command("token", "create", user="alice", password=PASSWORDS["alice"])
    file = tmp_path / "job.properties"
    file.write_bytes(b"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n" + done.stdout)
    again = guarded.run("token", "create", "--command-config", str(file))
    assert again.returncode != 0 and b"other means than a delegation token" in again.stderr, again
    assert guarded.run("topic", "list", "--command-config", str(file)).returncode == 0
    # The owner still lists it, renews it and ends it.
    listed = json.loads(guarded.command("token", "list", "-o", "json", user="alice", password=PASSWORDS["alice"]).stdout)
    assert [token["owner"] for token in listed] == ["User:alice"]
    for words in (("renew", "--for", "2h"), ("expire",)):
        done = guarded.command("token", words[0], listed[0]["id"], *words[1:], user="alice", password=PASSWORDS["alice"])
        assert done.returncode == 0 and listed[0]["id"].encode() in done.stderr, done
    assert guarded.run("topic", "list", "--command-config", str(file)).returncode != 0


def test_who_may_do_what_with_a_token(make_guarded):
    guarded = make_guarded(SECRET, *RULES)
    alice, bob = Client(guarded, "alice"), Client(guarded, "bob")
    code, end, name, secret = alice.create(life=3_600_000)
    assert code == 0 and len(secret) == 64 and end < (time.time() + 3601) * 1000
    # Nobody else may change it, or sees it.
    assert bob.renew(secret) == (NOT_OWNER, 0) and bob.expire(secret) == (NOT_OWNER, 0)
    listed = guarded.command("token", "list", "-o", "json", user="bob", password=PASSWORDS["bob"])
    assert json.loads(listed.stdout) == []
    done = guarded.command("token", "renew", name, user="bob", password=PASSWORDS["bob"])
    assert done.returncode == 3 and b"there is no token" in done.stderr, done
    # The life has a limit that no renewal passes.
    assert alice.renew(secret) == (0, end) and alice.renew(secret, 1 << 62) == (0, end)
    assert alice.renew(secret, 60_000)[1] < (time.time() + 61) * 1000
    # A renewer is a user.
    assert alice.create(renewers=[("Group", "bob")])[0] == WRONG_TYPE
    _, _, _, shared = alice.create(renewers=[("User", "bob")])
    assert bob.renew(shared)[0] == 0
    assert len(json.loads(guarded.command("token", "list", "-o", "json", user="bob", password=PASSWORDS["bob"]).stdout)) == 1
    assert bob.expire(shared)[0] == 0 and bob.renew(shared) == (NOT_FOUND, 0)
    assert alice.renew(b"x") == (NOT_FOUND, 0) and alice.expire(b"") == (NOT_FOUND, 0)
    # A token in the name of another user takes a right.
    done = guarded.command("token", "create", "--owner", "alice", user="bob", password=PASSWORDS["bob"])
    assert done.returncode != 0 and b"may not do this" in done.stderr, done


def test_a_token_ends_and_gets_no_other_one(make_guarded):
    guarded = make_guarded(SECRET, "delegation.token.expiry.check.interval.ms=500")
    alice = Client(guarded, "alice")
    _, _, name, secret = alice.create()
    token, login = new_token(guarded)
    martlet(guarded.guarded, "t", login)
    ended = guarded.metric("martlet_login_sessions_ended_total", "CLIENTS")
    # A connection with a token ends with it.
    assert guarded.command("token", "expire", token["id"], "--in", "8s", user="alice", password=PASSWORDS["alice"]).returncode == 0
    client = RawClient(guarded.guarded)
    code, life = client.scram(login.user, login.password)
    assert code == 0 and 0 < life <= 8000
    until(lambda: guarded.metric("martlet_login_sessions_ended_total", "CLIENTS") > ended, 30)
    assert not client.metadata()
    done = guarded.command("topic", "list", user=login.user, password=login.password, mechanism="SCRAM-SHA-256")
    assert done.returncode != 0 and b"the login failed" in done.stderr
    until(lambda: len(json.loads(guarded.command(
        "token", "list", "-o", "json", user="alice", password=PASSWORDS["alice"]).stdout)) == 1, 30)
    # The other one outlives a restart.
    guarded.stop()
    guarded.start()
    assert Client(guarded, "alice").renew(secret)[0] == 0
    done = guarded.command("token", "list", user="alice", password=PASSWORDS["alice"])
    assert name.encode() in done.stdout


def test_listeners_without_logins_and_nodes_without_a_secret_have_no_tokens(make_guarded):
    guarded = make_guarded(SECRET)
    nobody = Client(guarded)
    assert nobody.create()[0] == NOT_ALLOWED
    assert nobody.renew(b"x") == (NOT_ALLOWED, -1) and nobody.expire(b"x") == (NOT_ALLOWED, -1)
    guarded = make_guarded()
    alice = Client(guarded, "alice")
    assert alice.create()[0] == DISABLED and alice.renew(b"x")[0] == DISABLED
    done = guarded.command("token", "list", user="alice", password=PASSWORDS["alice"])
    assert done.returncode != 0 and b"delegation.token.secret.key" in done.stderr, done
