// Signs S3 requests with AWS Signature Version 4.

package import Basics
import Bytes
package import Environment

package struct AccessKey: Hashable, Sendable {
    package var id: String
    package var secret: String
    /// The session token. Present only for temporary credentials.
    package var token: String?

    package init(id: String, secret: String, token: String? = nil) {
        self.id = id
        self.secret = secret
        self.token = token
    }
}

package struct Signature {
    package static let unsignedPayload = "UNSIGNED-PAYLOAD"

    private let key: AccessKey
    private let region: String
    /// The signing time, formatted like `20130524T000000Z`.
    private let timestamp: String

    package init(_ key: AccessKey, region: String, at time: Timestamp) {
        self.key = key
        self.region = region
        timestamp = TimeExpression.text(time).prefix(19).filter { $0 != "-" && $0 != ":" } + "Z"
    }

    /// Returns `headers` plus the signature headers. Header names must be lowercase and include the host. `path` and
    /// `query` must match the URL, with the query sorted. `payloadHash` is the hex-encoded SHA-256 of the body.
    package func sign(
        _ method: String, path: String, query: String, headers: [(name: String, value: String)], payloadHash: String
    ) throws(BucketError) -> [(name: String, value: String)] {
        let amzHeaders =
            [("x-amz-date", timestamp), ("x-amz-content-sha256", payloadHash)]
            + (key.token.map { [("x-amz-security-token", $0)] } ?? [])
        let signed = (headers + amzHeaders).sorted { $0.name < $1.name }
        let names = signed.map(\.name).joined(separator: ";")
        let canonicalRequest =
            [method, path, query] + signed.map { "\($0.name):\($0.value)" } + ["", names, payloadHash]
        let scope = [String(timestamp.prefix(8)), region, "s3", "aws4_request"]
        let digest = try Digest.sha256(ByteSlice(Array(canonicalRequest.joined(separator: "\n").utf8)))
        let stringToSign = ["AWS4-HMAC-SHA256", timestamp, scope.joined(separator: "/"), digest].joined(separator: "\n")
        var secret = Array(("AWS4" + key.secret).utf8)
        for step in scope + [stringToSign] { secret = try Digest.hmac(secret, bytes: Array(step.utf8)) }
        let fields =
            """
            Credential=\(key.id)/\(scope.joined(separator: "/")), SignedHeaders=\(names), \
            Signature=\(Digest.hex(secret))
            """
        return signed + [("authorization", "AWS4-HMAC-SHA256 " + fields)]
    }

    /// Percent-encodes everything except letters, digits, `-._~` and the characters in `kept`.
    package static func percentEncoded(_ text: String, keeping kept: String = "") -> String {
        text.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isUnreserved =
                character.isASCII && (character.isLetter || character.isNumber || ("-._~" + kept).contains(character))
            return isUnreserved ? String(character) : "%" + Digest.hex([byte]).uppercased()
        }.joined()
    }

    /// Encodes a query string or form body, sorted by name.
    static func query(_ pairs: [(name: String, value: String)]) -> String {
        pairs.sorted { $0.name < $1.name }.map { "\($0.name)=\(percentEncoded($0.value))" }.joined(separator: "&")
    }
}
