// Encodes and decodes whole messages. Decoding validates the version here, because the generated code does not check
// it. Encoding trusts the caller to pass a supported version.

package import Bytes

extension Message {
    /// Reads a message of `version`. Trailing bytes are ignored because some clients send them.
    ///
    /// Throws `unsupportedVersion` for a version outside of `versions`.
    package init(checking reader: inout ByteReader, version: Int16) throws(DecodeError) {
        guard Self.versions.contains(version) else {
            throw DecodeError(.unsupportedVersion(version), position: reader.position, path: Self.messageName)
        }
        try self.init(from: &reader, version: version)
    }

    /// Reads a message of `version` from the start of `bytes`.
    package init(decoding bytes: ByteSlice, version: Int16) throws(DecodeError) {
        var reader = ByteReader(bytes)
        try self.init(checking: &reader, version: version)
    }

    /// Encodes the message into one slice. Its record batches must not be file regions.
    package func encoded(version: Int16) -> ByteSlice {
        var writer = ByteWriter(capacity: Self.initialCapacity(encodedSize(version: version)))
        write(to: &writer, version: version)
        return writer.finishSlice()
    }

    /// The writer's initial capacity for a message of `size` bytes. Record batches are not copied, so they need none.
    static func initialCapacity(_ size: Int) -> Int { carriesRecords ? min(size, 4096) : size }
}

extension RequestMessage {
    /// Encodes a request frame, including its four-byte length, as chunks to send.
    package func frame(version: Int16, correlationId: Int32, clientId: String?) -> [Outgoing] {
        let header = RequestHeader {
            $0.requestApiKey = Self.apiKey.rawValue
            $0.requestApiVersion = version
            $0.correlationId = correlationId
            $0.clientId = clientId
        }
        return Frame.encode(
            header, version: Self.apiKey.requestHeaderVersion(version), body: self, version: version,
            carriesRecords: Self.carriesRecords
        ).chunks
    }
}

extension ResponseMessage {
    /// Encodes a response frame, including its four-byte length, as chunks to send. File regions are sent with
    /// `sendfile`.
    package func frame(version: Int16, correlationId: Int32) -> [Outgoing] {
        frameWithErrors(version: version, correlationId: correlationId).chunks
    }

    /// Encodes a response frame and also returns every error code in the response.
    package func frameWithErrors(version: Int16, correlationId: Int32) -> (chunks: [Outgoing], errorCodes: [Int16]) {
        let header = ResponseHeader { $0.correlationId = correlationId }
        return Frame.encode(
            header, version: Self.apiKey.responseHeaderVersion(version), body: self, version: version,
            carriesRecords: Self.carriesRecords)
    }
}

/// Encodes frames: a four-byte length, a header and a message body.
package enum Frame {
    static func encode(
        _ header: some WireStruct, version headerVersion: Int16, body: some WireStruct, version: Int16,
        carriesRecords: Bool
    ) -> (chunks: [Outgoing], errorCodes: [Int16]) {
        let size = header.encodedSize(version: headerVersion) + body.encodedSize(version: version)
        var writer = ByteWriter(capacity: carriesRecords ? min(size + 4, 4096) : size + 4)
        writer.writeInteger(Int32(clamping: size))
        header.write(to: &writer, version: headerVersion)
        body.write(to: &writer, version: version)
        let errorCodes = writer.errorCodes
        return (writer.finish(), errorCodes)
    }
}
