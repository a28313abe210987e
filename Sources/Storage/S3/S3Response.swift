// Parses S3 responses: object listings, errors and the Date header. The XML is simple enough that searching for tags
// replaces a full parser.

package import Basics
import Bytes
package import Environment

package struct XmlText {
    private let bytes: ArraySlice<UInt8>

    package init(_ bytes: ArraySlice<UInt8>) { self.bytes = bytes }

    /// Returns the content of every element with the given name. Tags with attributes and self-closing tags are not
    /// matched.
    package func elements(_ name: String) -> [XmlText] {
        let open = Array("<\(name)>".utf8)
        let close = Array("</\(name)>".utf8)
        var rest = bytes
        var found: [XmlText] = []
        while let start = XmlText.find(open, in: rest).map({ $0 + open.count }),
            let end = XmlText.find(close, in: rest[start...])
        {
            found.append(XmlText(rest[start..<end]))
            rest = rest[(end + close.count)...]
        }
        return found
    }

    private static func find(_ tag: [UInt8], in bytes: ArraySlice<UInt8>) -> Int? {
        var rest = bytes
        while let index = rest.firstIndex(of: tag[0]) {
            if rest[index...].starts(with: tag) { return index }
            rest = rest[(index + 1)...]
        }
        return nil
    }

    /// Returns the unescaped text of the first element with the given name.
    package subscript(name: String) -> String? {
        guard let text = elements(name).first.map({ String(decoding: $0.bytes, as: UTF8.self) }) else { return nil }
        guard text.utf8.contains(UInt8(ascii: "&")) else { return text }
        let entities = [
            ("lt", "<"), ("gt", ">"), ("quot", "\""), ("#34", "\""), ("apos", "'"), ("#39", "'"), ("amp", "&"),
        ]
        return entities.reduce(text) { $0.replacing("&\($1.0);", with: $1.1) }
    }
}

extension BucketResponse {
    /// Parses a ListObjectsV2 page and strips `prefix` from the object names. Throws for any other body, so that a
    /// proxy's error page is never mistaken for an empty listing.
    package init(list body: [UInt8], without prefix: String) throws(BucketError) {
        self.init()
        let page = XmlText(body[...])
        guard let more = page["IsTruncated"],
            String(decoding: body.suffix(100), as: UTF8.self).contains("</ListBucketResult>")
        else {
            throw BucketError(.other, detail: "the response is not a valid S3 object listing")
        }
        hasMore = more == "true"
        for entry in page.elements("Contents") + page.elements("CommonPrefixes") {
            guard let name = entry["Key"] ?? entry["Prefix"], name.hasPrefix(prefix),
                let size = Int(entry["Size"] ?? "0"),
                size >= 0
            else {
                throw BucketError(.other, detail: "an entry in the object listing has a missing or invalid key or size")
            }
            listed.append((String(name.dropFirst(prefix.count)), size))
        }
    }
}

extension BucketError {
    /// Classifies an error response by its S3 error code and HTTP status.
    package init(status: Int, body: [UInt8]) {
        let text = XmlText(body.prefix(8192))
        let code = text["Code"] ?? ""
        let message = text["Message"] ?? String(decoding: body.prefix(200), as: UTF8.self)
        let kind: Kind =
            switch (code, status) {
            case ("NoSuchBucket", _), ("InvalidBucketName", _): .noBucket
            case ("NoSuchKey", _), ("InvalidRange", _): .notFound
            case (_, 412), ("ConditionalRequestConflict", _): .conditionFailed
            case ("RequestTimeTooSkewed", _): .wrongClock
            case ("ExpiredToken", _), ("ExpiredTokenException", _), ("TokenRefreshRequired", _): .expiredCredentials
            case ("InvalidAccessKeyId", _), ("SignatureDoesNotMatch", _), ("InvalidToken", _), ("InvalidTokenId", _),
                ("InvalidIdentityToken", _):
                .badCredentials
            case ("PermanentRedirect", _), ("AuthorizationHeaderMalformed", _),
                ("IllegalLocationConstraintException", _), (_, 301):
                .wrongRegion
            case ("InvalidObjectState", _): .frozen
            case (_, 501), ("NotImplemented", _): .notImplemented
            case (_, 507), ("QuotaExceeded", _), ("XMinioAdminBucketQuotaExceeded", _): .full
            case (_, 429), ("SlowDown", _), ("SlowDownWrite", _), ("SlowDownRead", _): .busy
            case (_, 401), (_, 403): .denied
            case (_, 500...): .serverFailure
            default: .other
            }
        self.init(kind, detail: "status \(status)\(code.isEmpty ? "" : " " + code.prefix(60)): \(message.prefix(200))")
    }
}

extension Timestamp {
    /// Parses an HTTP date, such as `Sat, 26 Dec 2026 14:42:10 GMT`.
    package init?(httpDate text: String) {
        let tokens = text.split(separator: " ")
        let months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]
        guard tokens.count == 6, let month = months.firstIndex(of: String(tokens[2])).map({ $0 + 1 }),
            let time = TimeExpression.calendar(
                "\(tokens[3])-\(month < 10 ? "0" : "")\(month)-\(tokens[1])T\(tokens[4])Z")
        else { return nil }
        self = time
    }
}
