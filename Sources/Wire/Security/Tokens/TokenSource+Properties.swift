// Creates a `TokenSource`, which supplies a client's OAUTHBEARER tokens, from settings under their Kafka Java or
// librdkafka names. A fixed token takes precedence. Otherwise the endpoint URL names either a token file (`file:`) or
// an issuer, which requires a client ID and secret.

import Basics
package import Environment
package import HttpClientIO

extension TokenSource {
    /// The settings that configure the token source.
    package static let keys: Set<String> = [
        "https.ca.location", "sasl.login.callback.handler.class", "sasl.login.connect.timeout.ms",
        "sasl.login.read.timeout.ms",
        "sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.credentials.client.secret",
        "sasl.oauthbearer.client.id", "sasl.oauthbearer.client.secret", "sasl.oauthbearer.extensions",
        "sasl.oauthbearer.method",
        "sasl.oauthbearer.header.urlencode", "sasl.oauthbearer.scope", "sasl.oauthbearer.token",
        "sasl.oauthbearer.token.endpoint.url",
    ]

    /// `value` looks up a setting. `options` come from `sasl.jaas.config`, where older Java clients put these settings.
    package convenience init(
        options: [String: String], files: any FileSystem, clock: any Clock, value: (String) -> String?
    ) throws(SecurityError) {
        func first(_ names: String...) -> String? { names.lazy.compactMap(value).first { !$0.isEmpty } }
        let pairs = (first("sasl.oauthbearer.extensions") ?? "").split(separator: ",").compactMap { pair in
            pair.firstIndex(of: "=").map { equals in (String(pair[..<equals]), String(pair[equals...].dropFirst())) }
        }
        let prefix = "extension_"
        let jaasExtensions = options.filter { $0.key.hasPrefix(prefix) }.map {
            (String($0.key.dropFirst(prefix.count)), $0.value)
        }
        let extensions = Dictionary(jaasExtensions + pairs) { $1 }
        if let token = first("sasl.oauthbearer.token") {
            self.init(.fixed(token), extensions: extensions, clock: clock)
            return
        }
        guard let address = first("sasl.oauthbearer.token.endpoint.url") else {
            throw SecurityError(
                "OAUTHBEARER requires sasl.oauthbearer.token.endpoint.url, or a static token in sasl.oauthbearer.token"
            )
        }
        if address.lowercased().hasPrefix("file:") {
            let path = String(address.dropFirst(address.lowercased().hasPrefix("file://") ? 7 : 5))
            self.init(.file(path, files), extensions: extensions, clock: clock)
            return
        }
        guard
            let id = first("sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id")
                ?? options["clientId"],
            let secret = first("sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret")
                ?? options["clientSecret"]
        else {
            throw SecurityError(
                """
                the token endpoint requires sasl.oauthbearer.client.credentials.client.id and \
                sasl.oauthbearer.client.credentials.client.secret
                """)
        }
        var request = try WebRequest(address)
        let keys = (own: "https.ca.location", ofJava: "ssl.truststore.location")
        let path = first(keys.own)
        try request.trust(path ?? options[keys.ofJava], key: path == nil ? keys.ofJava : keys.own, files: files)
        request.setTimeouts(value)
        let scope = first("sasl.oauthbearer.scope") ?? options["scope"]
        let urlEncode = first("sasl.oauthbearer.header.urlencode")?.lowercased() == "true"
        self.init(
            .issuer(request.tokenRequest(client: id, secret: secret, scope: scope, urlEncode: urlEncode)),
            extensions: extensions, clock: clock)
    }
}

extension WebRequest {
    /// Applies the connect and read timeout settings, each clamped to between one millisecond and one hour. `timeout`
    /// covers the whole request, so it is their sum.
    package mutating func setTimeouts(_ value: (String) -> String?) {
        func time(_ key: String) -> Duration? {
            value(key).flatMap { Int64($0) }.map { .milliseconds(min(max($0, 1), 3_600_000)) }
        }
        connectTimeout = time("sasl.login.connect.timeout.ms") ?? connectTimeout
        timeout = time("sasl.login.read.timeout.ms").map { connectTimeout + $0 } ?? timeout
    }
}
