// Adapts the HTTP client's `WebRequest` for fetching tokens and signing keys from an OAuth issuer, reporting failures
// as `SecurityError`.

import Bytes
package import Environment
package import HttpClientIO

extension WebRequest {
    package init(_ address: String) throws(SecurityError) {
        guard let request = WebRequest(to: address) else {
            throw SecurityError("'\(address)' is not a valid issuer URL; expected http://… or https://…")
        }
        self = request
    }

    /// Trusts the certificates in the file at `path`, or the system's if it is nil. `key` is the setting's name, for
    /// error messages.
    package mutating func trust(_ path: String?, key: String, files: any FileSystem) throws(SecurityError) {
        guard let path, !path.isEmpty else { return }
        let store = try TlsStore(key: key, path: path, files: files)
        guard String(decoding: store.content, as: UTF8.self).contains("-----BEGIN CERTIFICATE") else {
            throw SecurityError(
                """
                \(store.source) has no PEM certificates, which are required to verify the token issuer; extract \
                them from a PKCS#12 file with `openssl pkcs12 -in \(path) -nokeys`
                """)
        }
        caFile = path
    }

    /// Sends the request. `completion` runs on a dedicated thread.
    func sendToIssuer(_ completion: @escaping @Sendable (Result<ByteSlice, SecurityError>) -> Void) {
        send { completion($0.mapError { SecurityError($0.description) }) }
    }
}
