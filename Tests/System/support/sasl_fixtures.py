"""Fixtures and helpers that test_sasl.py shares with other tests."""
from command_line import martlet
from sasl_clients import SaslBroker, Login

PLAIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="al=ice, secret" user_bob="b";'


class AuthBroker(SaslBroker):
    """A broker that accepts password authentication (PLAIN and SCRAM)."""

    def __init__(self, directory, *settings):
        super().__init__(
            directory, "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            f"listener.name.clients.plain.sasl.jaas.config={PLAIN}", *settings)

    def command(self, *args, user, password, mechanism="PLAIN", **options):
        return self.run(*args, properties=Login(mechanism, user, password).properties(), **options)

    def user(self, *args, **options):
        return martlet(self, "user", *args, check=False, timeout=60, **options)
