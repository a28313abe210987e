"""Helpers that authenticate with each client library, produce records and read them back."""
import asyncio
import dataclasses
import subprocess
import time
from collections.abc import Callable

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.abc import AbstractTokenProvider as AioTokens
from aiokafka.helpers import create_ssl_context
from command_line import run_martlet
from confluent_kafka import Consumer, Producer
from harness import Broker, free_port, until
from kafka import KafkaConsumer, KafkaProducer
from kafka.net.sasl.oauth import AbstractTokenProvider

VALUES = [b"%d" % number for number in range(100)]
PLAIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="al=ice, secret" user_bob="b";'


@dataclasses.dataclass
class Login:
    """A client's SASL credentials: either a user name and password, or the token returned by `token`."""
    mechanism: str
    user: str = ""
    password: str = ""
    token: Callable[[], str] | None = None
    # The path of the trusted CA certificates, or None to connect without TLS.
    trust: str | None = None

    @property
    def protocol(self):
        return "SASL_SSL" if self.trust else "SASL_PLAINTEXT"

    def properties(self):
        """Returns the client properties for librdkafka and the martlet CLI."""
        found = {"security.protocol": self.protocol, "sasl.mechanism": self.mechanism}
        if self.trust:
            found["ssl.ca.location"] = self.trust
        if self.token is None:
            found |= {"sasl.username": self.user, "sasl.password": self.password}
        return found

    def python(self):
        """Returns the keyword arguments common to kafka-python and aiokafka."""
        found = {"security_protocol": self.protocol, "sasl_mechanism": self.mechanism}
        if self.token is None:
            found |= {"sasl_plain_username": self.user, "sasl_plain_password": self.password}
        return found


def flags(properties):
    return [flag for key, value in properties.items() for flag in ("-X", f"{key}={value}")]


class SaslBroker(Broker):
    """A broker whose second listener, at the address `sasl_address`, requires SASL authentication."""

    def __init__(self, directory, *settings):
        super().__init__(directory)
        self.sasl_address = f"127.0.0.1:{free_port()}"
        self.settings = [
            f"listeners=PLAINTEXT://{self.address},CLIENTS://{self.sasl_address}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT", *settings]

    def run(self, *args, properties=None, text=False, **options):
        """Runs a martlet command against the SASL listener."""
        return run_martlet(*args, "-b", self.sasl_address, "--timeout", "5s", *flags(properties or {}), check=False, text=text,
                           timeout=60, **options)

    def metric(self, name, *labels):
        """Returns the sum of a metric over the series that contain every string in `labels`."""
        result = run_martlet("cluster", "metrics", "-b", self.address, timeout=60)
        found = [line for line in result.stdout.splitlines() if f" {name}" in line and all(label in line for label in labels)]
        return sum(float(line.split()[-1]) for line in found)


class PasswordBroker(SaslBroker):
    """A broker that accepts password authentication (PLAIN and SCRAM)."""

    def __init__(self, directory, *settings):
        super().__init__(
            directory, "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            f"listener.name.clients.plain.sasl.jaas.config={PLAIN}", *settings)

    def command(self, *args, user, password, mechanism="PLAIN", **options):
        return self.run(*args, properties=Login(mechanism, user, password).properties(), **options)

    def user(self, *args, **options):
        return run_martlet("user", *args, "-b", self.address, check=False, timeout=60, **options)


def confluent(address, topic, login, own=None):
    """Runs a round trip with confluent-kafka. `own` holds extra client properties, which replace the token callback."""
    settings = {"bootstrap.servers": address} | login.properties() | (own or {})
    if login.token and own is None:
        settings["oauth_cb"] = lambda _: (login.token(), time.time() + 300)
    producer = Producer(settings)
    errors = []
    for value in VALUES:
        producer.produce(topic, value, on_delivery=lambda error, _: error and errors.append(error))
        producer.poll(0)
    assert producer.flush(60) == 0 and not errors, errors
    consumer = Consumer(settings | {"group.id": f"g-{topic}", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    found = []
    until(lambda: found.extend(message.value() for message in consumer.consume(100, timeout=0.2)) or len(found) == len(VALUES))
    assert sorted(found, key=int) == VALUES
    consumer.close()


def kafka_python(address, topic, login):
    class Tokens(AbstractTokenProvider):
        def token(self):
            return login.token()

        def extensions(self):
            return {"logicalCluster": "lkc-1"}

    settings = {"bootstrap_servers": address} | login.python()
    if login.trust:
        settings["ssl_cafile"] = login.trust
    if login.token:
        settings["sasl_oauth_token_provider"] = Tokens()
    producer = KafkaProducer(**settings)
    for future in [producer.send(topic, value) for value in VALUES]:
        future.get(timeout=60)
    producer.close()
    consumer = KafkaConsumer(topic, auto_offset_reset="earliest", consumer_timeout_ms=60_000, **settings)
    assert sorted((next(consumer).value for _ in VALUES), key=int) == VALUES
    consumer.close()


def aiokafka(address, topic, login):
    class Tokens(AioTokens):
        async def token(self):
            return login.token()

    async def work():
        settings = {"bootstrap_servers": address} | login.python()
        if login.trust:
            settings["ssl_context"] = create_ssl_context(cafile=login.trust)
        if login.token:
            settings["sasl_oauth_token_provider"] = Tokens()
        producer = AIOKafkaProducer(**settings)
        await producer.start()
        for value in VALUES:
            await producer.send_and_wait(topic, value)
        await producer.stop()
        consumer = AIOKafkaConsumer(topic, auto_offset_reset="earliest", **settings)
        await consumer.start()
        assert sorted([(await consumer.getone()).value for _ in VALUES], key=int) == VALUES
        await consumer.stop()

    asyncio.run(work())


def kcat(address, topic, login):
    args = ["kcat", "-b", address, *flags(login.properties()), "-t", topic]
    subprocess.run([*args, "-P"], input=b"\n".join(VALUES), check=True, timeout=60)
    result = subprocess.run([*args, "-C", "-e", "-q"], check=True, capture_output=True, timeout=60)
    assert sorted(result.stdout.splitlines(), key=int) == VALUES


def martlet(address, topic, login):
    own = login.properties() | ({"sasl.oauthbearer.token": login.token()} if login.token else {})

    def run(*args, **options):
        return run_martlet(*args, "-b", address, *flags(own), text=False, timeout=60, **options).stdout

    run("produce", topic, input=b"\n".join(VALUES) + b"\n")
    assert sorted(run("consume", topic, "--offset", "start", "-e", "-f", "%s\\n").splitlines(), key=int) == VALUES


def round_trips(address, login, *clients):
    """Produces and consumes with each client, using a separate topic for each."""
    for client in clients or (confluent, kafka_python, aiokafka, kcat, martlet):
        client(address, f"{client.__name__}-{login.mechanism}", login)
