// Request and response headers. Every request header starts with the API key and API version, which determine the
// header version.

package import Bytes

extension ApiKey {
    /// The header version of a request: 2 for flexible versions, 1 before (KIP-482).
    package func requestHeaderVersion(_ version: Int16) -> Int16 { version >= flexibleFrom ? 2 : 1 }

    /// The header version of a response: 1 for flexible versions, 0 before. ApiVersions always has 0, so that every
    /// client can read its response (KIP-511).
    package func responseHeaderVersion(_ version: Int16) -> Int16 {
        self != .apiVersions && version >= flexibleFrom ? 1 : 0
    }
}

extension RequestHeader {
    /// Reads the header from a request frame whose length prefix has been removed.
    ///
    /// Throws `invalidValue` for an unknown API key. An unknown API version is read with the nearest known version's
    /// header format, so that the broker can still respond to ApiVersions.
    package init(from reader: inout ByteReader) throws(DecodeError) {
        var probe = reader
        let number = try probe.readInteger(Int16.self, "RequestApiKey")
        let version = try probe.readInteger(Int16.self, "RequestApiVersion")
        guard let key = ApiKey(rawValue: number) else {
            throw reader.failure(.invalidValue("api key \(number)"), "RequestApiKey")
        }
        try self.init(from: &reader, version: key.requestHeaderVersion(version))
    }

    /// Reads a request header, reusing `lastClientId` if it matches. This avoids a string allocation for most requests
    /// on a connection.
    package init(from reader: inout ByteReader, lastClientId: String?) throws(DecodeError) {
        // The API key, version and correlation ID take 8 bytes, and the client ID length takes 2.
        let start = reader.position + 10
        guard let lastClientId, reader.remaining >= 10,
            let key = ApiKey(rawValue: reader.bytes.load(Int16.self, at: start - 10))
        else {
            try self.init(from: &reader)
            return
        }
        let length = Int(reader.bytes.load(Int16.self, at: start - 2))
        guard length >= 0, length <= reader.remaining - 10,
            reader.bytes[start..<start + length].isText(lastClientId)
        else {
            try self.init(from: &reader)
            return
        }
        self.init()
        requestApiKey = key.rawValue
        requestApiVersion = reader.bytes.load(Int16.self, at: start - 8)
        correlationId = reader.bytes.load(Int32.self, at: start - 6)
        clientId = lastClientId
        reader.skip(to: start + length)
        if key.requestHeaderVersion(requestApiVersion) >= 2 { unknownTags = try reader.readUnknownTags() }
    }

    /// Nil if the API key is unknown.
    package var apiKey: ApiKey? { ApiKey(rawValue: requestApiKey) }
}
