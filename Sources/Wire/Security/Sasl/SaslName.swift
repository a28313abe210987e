// Escapes user names in SCRAM and OAUTHBEARER messages (RFC 5802, 5.1): a comma becomes =2C and an equals sign =3D.
// This works on bytes, because Swift treats a comma followed by a combining accent as one character.

enum SaslName {
    private static let equals = UInt8(ascii: "=")

    static func escaped(_ name: String) -> String {
        let bytes = name.utf8.flatMap { byte -> [UInt8] in
            switch byte {
            case UInt8(ascii: ","): Array("=2C".utf8)
            case equals: Array("=3D".utf8)
            default: [byte]
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Unescapes a name. Any other equals sign is kept literally, to support clients that do not escape.
    static func unescaped(_ text: some StringProtocol) -> String {
        var bytes: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            if byte == equals, rest.starts(with: "2C".utf8) || rest.starts(with: "3D".utf8) {
                bytes.append(rest.first == UInt8(ascii: "2") ? UInt8(ascii: ",") : equals)
                rest = rest.dropFirst(2)
            } else {
                bytes.append(byte)
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
