// Less common SASL broker settings; the rest are in `securityKeys`. See `KeyTable` for the column format.

let saslKeys = """
    # SASL; a listener whose protocol is SASL_PLAINTEXT or SASL_SSL switches it on
    sasl.kerberos.kinit.cmd | string | /usr/bin/kinit | | b | later | The command that renews Kerberos tickets.
    sasl.kerberos.ticket.renew.window.factor | double | 0.8 | | b | later | The part of a ticket's life after which it is renewed.
    sasl.kerberos.ticket.renew.jitter | double | 0.05 | | b | later | The random part of the time after which a ticket is renewed.
    sasl.kerberos.min.time.before.relogin | long | 60000 | | b | later | The least time between two logins.
    sasl.login.refresh.window.factor | double | 0.8 | | b | later | The part of a token's life after which it is renewed.
    sasl.login.refresh.window.jitter | double | 0.05 | | b | later | The random part of the time after which a token is renewed.
    sasl.login.refresh.min.period.seconds | int | 60 | | b | later | The least time before a token is renewed.
    sasl.login.refresh.buffer.seconds | int | 300 | | b | later | The time that remains to a token when it is renewed.
    sasl.login.connect.timeout.ms | ~int | | | r | works | How long the issuer of tokens may take to accept a connection; 10 s if not set.
    sasl.login.read.timeout.ms | ~int | | | r | works | How long the issuer of tokens may take to respond; 10 s if not set.
    sasl.login.retry.backoff.ms | long | 100 | | r | later | The wait before the issuer of tokens is asked again.
    sasl.login.retry.backoff.max.ms | long | 10000 | | r | later | The longest wait before a failed request for a token is sent again.
    sasl.oauthbearer.jwks.endpoint.refresh.ms | long | 3600000 | | r | works | How often the keys of the issuer of tokens are fetched.
    sasl.oauthbearer.jwks.endpoint.retry.backoff.ms | long | 100 | | r | works | The wait before the keys of the issuer of tokens are fetched again after a failure.
    sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms | long | 10000 | | r | works | The longest wait before the keys of the issuer of tokens are fetched again after a failure.
    sasl.oauthbearer.clock.skew.seconds | int | 30 | | r | works | How far the clock of the issuer of tokens may be off.
    sasl.oauthbearer.scope.claim.name | string | scope | | r | works | The claim that holds the scope.
    sasl.oauthbearer.sub.claim.name | string | sub | | r | works | The claim that holds the name of the user.
    sasl.oauthbearer.scope | ~string | | | r | works | The scope that tokens are asked for.
    sasl.oauthbearer.client.credentials.client.id | ~string | | | r | works | The client id that tokens are asked with.
    sasl.oauthbearer.client.credentials.client.secret | ~password | | | r | works | The secret that tokens are asked with.
    sasl.oauthbearer.header.urlencode | bool | false | | r | works | Whether the client id and the secret are URL-encoded in the header of a request for a token.
    sasl.oauthbearer.jwt.retriever.class | string | org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever | org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever,org.apache.kafka.common.security.oauthbearer.ClientCredentialsJwtRetriever,org.apache.kafka.common.security.oauthbearer.FileJwtRetriever | r | works | The class that asks for tokens. Its name is accepted, since Martlet asks for them itself.
    sasl.oauthbearer.jwt.validator.class | string | org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator | org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator,org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator | r | works | The class that checks tokens. Its name is accepted, since Martlet has the same checks built in.
    sasl.oauthbearer.allow.unverified.audience | bool | false | | r | works | Whether tokens for others are accepted where no audience is expected.
    sasl.oauthbearer.allow.unverified.issuer | bool | false | | r | works | Whether tokens of others are accepted where no issuer is expected.
    sasl.oauthbearer.assertion.algorithm | string | RS256 | | r | refused | How assertions are signed: ES256 or RS256.
    sasl.oauthbearer.assertion.claim.aud | ~string | | | r | refused | The audience of assertions.
    sasl.oauthbearer.assertion.claim.exp.seconds | int | 300 | 0..86400 | r | refused | The life of an assertion.
    sasl.oauthbearer.assertion.claim.iss | ~string | | | r | refused | The issuer of assertions.
    sasl.oauthbearer.assertion.claim.jti.include | bool | false | | r | refused | Whether each assertion has an id of its own.
    sasl.oauthbearer.assertion.claim.nbf.seconds | int | 60 | 0..3600 | r | refused | So long before its making an assertion begins to count.
    sasl.oauthbearer.assertion.claim.sub | ~string | | | r | refused | The subject of assertions.
    sasl.oauthbearer.assertion.file | ~string | | | r | refused | A file that holds an assertion.
    sasl.oauthbearer.assertion.private.key.file | ~string | | | r | refused | The key that signs assertions.
    sasl.oauthbearer.assertion.private.key.passphrase | ~password | | | r | refused | The password of that key.
    sasl.oauthbearer.assertion.template.file | ~string | | | r | refused | A file with further claims of assertions.

    """
