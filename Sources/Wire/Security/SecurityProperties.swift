// Client TLS and SASL settings, accepted under both their Kafka Java and librdkafka names.

import Basics
import Bytes
package import Environment

package enum SecurityProperties {
    /// The supported setting names: Java's, plus librdkafka's where they differ.
    package static let names: Set<String> = TokenSource.keys.union([
        "enable.ssl.certificate.verification", "sasl.jaas.config", "sasl.mechanism", "sasl.mechanisms", "sasl.password",
        "sasl.username", "ssl.ca.location", "ssl.ca.pem", "ssl.certificate.location", "ssl.certificate.pem",
        "ssl.cipher.suites", "ssl.crl.location", "ssl.curves.list", "ssl.enabled.protocols",
        "ssl.endpoint.identification.algorithm", "ssl.key.location",
        "ssl.key.password", "ssl.key.pem", "ssl.keystore.certificate.chain", "ssl.keystore.key",
        "ssl.keystore.location",
        "ssl.keystore.password", "ssl.keystore.type", "ssl.protocol", "ssl.truststore.certificates",
        "ssl.truststore.location", "ssl.sigalgs.list", "ssl.truststore.password", "ssl.truststore.type",
    ])

    /// Returns `environment` with a network that applies TLS and SASL as `security.protocol` requires. Throws if a
    /// setting is invalid, or if an `ssl.` or `sasl.` setting is present that the protocol does not use.
    package static func secured(
        _ environment: Environment, properties: [String: String]
    ) throws(SecurityError) -> Environment {
        let name = properties["security.protocol"]?.uppercased() ?? "PLAINTEXT"
        guard ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(name) else {
            let hint = name.hasPrefix("\"") || name.hasPrefix("'") ? ", without quotation marks" : ""
            throw SecurityError("security.protocol \(name): expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL\(hint)")
        }
        let isEncrypted = name.hasSuffix("SSL")
        let usesSasl = name.hasPrefix("SASL")
        for (prefix, isUsed, requiredProtocols) in [
            ("ssl.", isEncrypted, "SSL or SASL_SSL"), ("sasl.", usesSasl, "SASL_SSL or SASL_PLAINTEXT"),
        ] {
            guard !isUsed, let key = properties.keys.filter({ $0.hasPrefix(prefix) }).min() else { continue }
            throw SecurityError("\(key) has an effect only with security.protocol=\(requiredProtocols)")
        }
        var network = environment.network
        if isEncrypted {
            let context = try TlsContext(try settings(properties, files: environment.fileSystem), isServer: false)
            network = SecureNetwork(network, server: nil, client: context)
        }
        return environment.replacing(
            network: usesSasl
                ? SaslNetwork(network, account: try account(properties, environment: environment)) : network)
    }

    /// The SASL user name in these properties. Nil for certificate, token or anonymous access.
    package static func user(_ properties: [String: String]) -> String? {
        guard properties["security.protocol"]?.uppercased().hasPrefix("SASL") ?? false else { return nil }
        guard let text = properties["sasl.jaas.config"], properties["sasl.username"] == nil else {
            return properties["sasl.username"]
        }
        let entry = try? JaasEntry(text)
        return entry?.options["tokenauth"]?.lowercased() == "true" ? nil : entry?.account?.user
    }

    private static let mechanisms = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"

    private static func account(
        _ properties: [String: String], environment: Environment
    ) throws(SecurityError) -> SaslAccount {
        guard let name = properties["sasl.mechanism"] ?? properties["sasl.mechanisms"] else {
            throw SecurityError("sasl.mechanism is missing; expected \(mechanisms)")
        }
        guard let mechanism = SaslMechanism(name) else {
            throw SecurityError("sasl.mechanism \(name): expected \(mechanisms)")
        }
        if mechanism != .bearer, let user = properties["sasl.username"], let password = properties["sasl.password"] {
            return SaslAccount(mechanism, user: user, password: password)
        }
        let entry: JaasEntry?
        do throws(JaasEntry.Failure) {
            entry = if let text = properties["sasl.jaas.config"] { try JaasEntry(text) } else { nil }
        } catch {
            throw SecurityError("sasl.jaas.config: \(error)")
        }
        return try SaslAccount(mechanism, entry: entry, files: environment.fileSystem, clock: environment.clock) {
            properties[$0]
        }
    }

    private static func settings(
        _ properties: [String: String], files: any FileSystem
    ) throws(SecurityError) -> TlsSettings {
        var settings = TlsSettings()
        settings.truststore = try store(
            properties, files: files, in: ["ssl.truststore.location", "ssl.ca.location"],
            inlineKeys: ["ssl.truststore.certificates", "ssl.ca.pem"])
        settings.truststore?.password = properties["ssl.truststore.password"]
        settings.identity = try store(
            properties, files: files, in: ["ssl.keystore.location", "ssl.certificate.location"],
            inlineKeys: ["ssl.keystore.certificate.chain", "ssl.certificate.pem"])
        if let key = try store(
            properties, files: files, in: ["ssl.key.location"], inlineKeys: ["ssl.keystore.key", "ssl.key.pem"])
        {
            settings.identity?.key = key.content
        }
        settings.identity?.password = properties["ssl.keystore.password"]
        settings.identity?.keyPassword = properties["ssl.key.password"]
        settings.verifiesHostName = !["", "none"].contains(
            properties["ssl.endpoint.identification.algorithm"]?.lowercased())
        settings.verifiesServer = properties["enable.ssl.certificate.verification"]?.lowercased() != "false"
        if let protocols = properties["ssl.enabled.protocols"] { settings.protocols = items(protocols) }
        // Java separates names with commas, OpenSSL with colons.
        let ciphers = properties["ssl.cipher.suites"] ?? ""
        settings.ciphers = items(ciphers)
        settings.curves = properties["ssl.curves.list"]
        settings.signatureAlgorithms = properties["ssl.sigalgs.list"]
        settings.revocationLists = try store(properties, files: files, in: ["ssl.crl.location"], inlineKeys: [])
        return settings
    }

    /// Loads a store from the first setting that has a value, trying file paths (`locations`) before inline PEM
    /// (`inlineKeys`).
    private static func store(
        _ properties: [String: String], files: any FileSystem, in locations: [String], inlineKeys: [String]
    ) throws(SecurityError) -> TlsStore? {
        for name in locations {
            // In librdkafka, "probe" selects the system's CA certificates.
            guard let path = properties[name], !path.isEmpty, path != "probe" else { continue }
            return try TlsStore(key: name, path: path, files: files)
        }
        for name in inlineKeys {
            if let text = properties[name], !text.isEmpty {
                return TlsStore(source: name, content: normalizedPem(text))
            }
        }
        return nil
    }

    private static func items(_ text: String) -> [String] { text.split { ",: ".contains($0) }.map(String.init) }
}
