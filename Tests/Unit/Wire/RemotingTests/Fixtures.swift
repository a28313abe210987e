import Basics
import Bytes
import RecordedData
import Remoting
import Security
import Testing

func bytes(_ text: String) -> ByteSlice { ByteSlice(text.utf8) }

func bigEndian(_ value: some FixedWidthInteger) -> [UInt8] {
    (0..<value.bitWidth / 8).reversed().map { UInt8(truncatingIfNeeded: value >> (8 * $0)) }
}

/// A frame without its length prefix.
func frameBytes(header: some Collection<UInt8>, encoding: UInt8 = 0) -> ByteSlice {
    ByteSlice([encoding] + bigEndian(UInt32(header.count)).dropFirst() + Array(header))
}

extension RemotingFrame {
    /// The encoded frame, without its length prefix.
    var bytes: ByteSlice {
        var all: [UInt8] = []
        for case .bytes(let chunk) in encoded { all += chunk.array }
        #expect(Array(all.prefix(4)) == bigEndian(UInt32(all.count - 4)))
        return ByteSlice(all).dropFirst(4)
    }

    func signature(secret: String) throws -> String {
        Base64.encode(try hmacSha1(of: signedBytes, key: Array(secret.utf8)))
    }
}

/// A request and its response, recorded between RocketMQ's own clients and servers. The frames lack their length prefixes.
struct Exchange: Sendable {
    let request: ByteSlice
    let response: ByteSlice?
    /// The codes and fields, as the recorder decoded them.
    let expected: Json

    private static let recorded = Result {
        try Recorded.text("rocketmq-exchanges.ndjson").split(separator: "\n").map { line in
            let json = try JsonReader.read(ByteSlice(line.utf8))
            func frame(_ name: String) -> ByteSlice? {
                json[name]?.text.flatMap { Base64.decode(Array($0.utf8)) }.map { ByteSlice($0).dropFirst(4) }
            }
            return Exchange(request: try #require(frame("request")), response: frame("response"), expected: json)
        }
    }

    static var all: [Exchange] { get throws { try recorded.get() } }

    static func requests(_ codes: RequestCode...) throws -> [RemotingFrame] {
        try all.map { try RemotingFrame(decoding: $0.request) }.filter { codes.map(\.rawValue).contains($0.code) }
    }
}
