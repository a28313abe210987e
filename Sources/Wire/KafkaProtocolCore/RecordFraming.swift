// The type and version prefixes of records in the metadata log and coordinator logs.
//
//   metadata record    frame version (varint, 1) | record type (varint) | version (varint) | fields
//   coordinator key    record type (int16) | fields, always version 0
//   coordinator value  version (int16) | fields

package import Bytes

extension MetadataRecord {
    /// The version of the framing itself.
    static let frameVersion: UInt32 = 1

    /// Decodes the value of a metadata log record.
    ///
    /// Throws `unsupportedVersion` for an unknown record version, or `invalidValue` for an unknown type or frame
    /// version.
    package init(decoding bytes: ByteSlice) throws(DecodeError) {
        var reader = ByteReader(bytes)
        let frame = try reader.readUnsignedVarint("FrameVersion")
        guard frame == MetadataRecord.frameVersion else {
            throw reader.failure(.invalidValue("frame version \(frame)"), "FrameVersion")
        }
        let type = try reader.readUnsignedVarint("RecordType")
        let version = try reader.readUnsignedVarint("RecordVersion")
        guard let type = Int16(exactly: type), let version = Int16(exactly: version) else {
            throw reader.failure(.invalidValue("record type \(type) version \(version)"), "RecordType")
        }
        try self.init(type: type, from: &reader, version: version)
    }

    /// Encodes the record as it is stored in the log.
    package func encoded(version: Int16) -> ByteSlice { MetadataRecord.encode(message, version: version) }

    private static func encode(_ message: some MetadataMessage, version: Int16) -> ByteSlice {
        precondition(type(of: message).versions.contains(version), "unsupported record version")
        let type = UInt32(truncatingIfNeeded: type(of: message).recordType)
        let size = 1 + sizeOfUnsignedVarint(type) + sizeOfUnsignedVarint(UInt32(truncatingIfNeeded: version))
        var writer = ByteWriter(capacity: size + message.encodedSize(version: version))
        writer.writeUnsignedVarint(frameVersion)
        writer.writeUnsignedVarint(type)
        writer.writeUnsignedVarint(UInt32(truncatingIfNeeded: version))
        message.write(to: &writer, version: version)
        return writer.finishSlice()
    }

    /// Returns the record version from an encoded value, or nil if the value is truncated.
    package static func version(of bytes: ByteSlice) -> Int16? {
        var reader = ByteReader(bytes)
        guard (try? reader.readUnsignedVarint("")) != nil, (try? reader.readUnsignedVarint("")) != nil,
            let version = try? reader.readUnsignedVarint("")
        else { return nil }
        return Int16(exactly: version)
    }
}

extension RecordKeyMessage {
    /// Encodes the key, prefixed with its record type.
    package func encodedKey() -> ByteSlice {
        let version = Self.versions.upperBound
        var writer = ByteWriter(capacity: 2 + encodedSize(version: version))
        writer.writeInteger(Self.recordType)
        write(to: &writer, version: version)
        return writer.finishSlice()
    }

    /// Decodes a type-prefixed key. Throws `invalidValue` if the type differs; use `RecordKey.type(of:)` to check it
    /// first.
    package init(decodingKey bytes: ByteSlice) throws(DecodeError) {
        var reader = ByteReader(bytes)
        let type = try reader.readInteger(Int16.self, "RecordType")
        guard type == Self.recordType else { throw reader.failure(.invalidValue("record type \(type)"), "RecordType") }
        try self.init(from: &reader, version: Self.versions.upperBound)
    }
}

extension RecordValueMessage {
    /// Encodes the value, prefixed with its version.
    package func encodedValue(version: Int16) -> ByteSlice {
        precondition(Self.versions.contains(version), "unsupported record version")
        var writer = ByteWriter(capacity: 2 + encodedSize(version: version))
        writer.writeInteger(version)
        write(to: &writer, version: version)
        return writer.finishSlice()
    }

    /// Decodes a version-prefixed value. Throws `unsupportedVersion` for an unknown version.
    package init(decodingValue bytes: ByteSlice) throws(DecodeError) {
        var reader = ByteReader(bytes)
        let version = try reader.readInteger(Int16.self, "Version")
        try self.init(checking: &reader, version: version)
    }
}

/// Inspects encoded coordinator record keys.
package enum RecordKey {
    /// The type of the record, the first two bytes of `key`.
    package static func type(of key: ByteSlice) throws(DecodeError) -> Int16 {
        var reader = ByteReader(key)
        return try reader.readInteger(Int16.self, "RecordType")
    }
}
