// Signs a request to S3 by Signature Version 4 of AWS.

package import Basics
import Bytes
package import Environment

package struct AccessKey: Hashable, Sendable {
    package var id: String
    package var secret: String
    /// Only temporary keys have it.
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
    /// `20130524T000000Z`.
    private let stamp: String

    package init(_ key: AccessKey, region: String, at time: Timestamp) {
        self.key = key
        self.region = region
        stamp = TimeExpression.text(time).prefix(19).filter { $0 != "-" && $0 != ":" } + "Z"
    }

    /// Returns `headers` with those of the signature. Their names are in lower case, and `host` is among them. `path`
    /// and `query` are as in the address, the query sorted. `payload` is the SHA-256 of the body in hexadecimal digits.
    package func sign(
        _ method: String, path: String, query: String, headers: [(name: String, value: String)], payload: String
    ) throws(BucketError) -> [(name: String, value: String)] {
        let own =
            [("x-amz-date", stamp), ("x-amz-content-sha256", payload)]
            + (key.token.map { [("x-amz-security-token", $0)] } ?? [])
        let signed = (headers + own).sorted { $0.name < $1.name }
        let names = signed.map(\.name).joined(separator: ";")
        let request = [method, path, query] + signed.map { "\($0.name):\($0.value)" } + ["", names, payload]
        let scope = [String(stamp.prefix(8)), region, "s3", "aws4_request"]
        let digest = try Digest.sha256(ByteSlice(Array(request.joined(separator: "\n").utf8)))
        let text = ["AWS4-HMAC-SHA256", stamp, scope.joined(separator: "/"), digest].joined(separator: "\n")
        var secret = Array(("AWS4" + key.secret).utf8)
        for step in scope + [text] { secret = try Digest.hmac(secret, bytes: Array(step.utf8)) }
        let fields =
            "Credential=\(key.id)/\(scope.joined(separator: "/")), SignedHeaders=\(names), Signature=\(Digest.hex(secret))"
        return signed + [("authorization", "AWS4-HMAC-SHA256 " + fields)]
    }

    /// Escapes all but letters, digits, `-._~` and `kept`.
    package static func escaped(_ text: String, keeping kept: String = "") -> String {
        text.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isPlain =
                character.isASCII && (character.isLetter || character.isNumber || ("-._~" + kept).contains(character))
            return isPlain ? String(character) : "%" + Digest.hex([byte]).uppercased()
        }.joined()
    }

    /// A query or a form, sorted by its names.
    static func query(_ pairs: [(name: String, value: String)]) -> String {
        pairs.sorted { $0.name < $1.name }.map { "\($0.name)=\(escaped($0.value))" }.joined(separator: "&")
    }
}
