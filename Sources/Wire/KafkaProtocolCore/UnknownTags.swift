// Tagged fields (KIP-482). Every flexible struct ends with a tagged field section:
//
//     count | { tag | size | bytes }      all numbers are varints, and the tags ascend
//
// Unknown tagged fields are preserved and re-encoded in their original order.

package import Bytes

/// A struct's unrecognized tagged fields.
package struct UnknownTags: Sendable, Equatable {
    /// One tagged field with its undecoded bytes.
    package struct Entry: Sendable, Equatable {
        package var tag: UInt32
        package var bytes: ByteSlice
    }

    /// Strictly ascending by tag.
    package private(set) var entries: [Entry] = []

    package init() {}

    package var isEmpty: Bool { entries.isEmpty }

    /// Appends a field. Its tag must be greater than all existing tags.
    mutating func append(_ tag: UInt32, bytes: ByteSlice) { entries.append(Entry(tag: tag, bytes: bytes)) }

    /// The encoded size of these fields plus the section's field count, which also covers `known` recognized fields.
    package func sectionSize(known: Int) -> Int {
        if entries.isEmpty { return sizeOfUnsignedVarint(UInt32(truncatingIfNeeded: known)) }
        var size = sizeOfUnsignedVarint(UInt32(truncatingIfNeeded: known + entries.count))
        for entry in entries { size += WireSize.tag(entry.tag, entry.bytes.count) }
        return size
    }
}

/// Reads a tag section field by field.
package struct TagReader {
    private var remainingFields: UInt32
    private var previous: Int64 = -1
    private var tag: UInt32 = 0
    private var size = 0
    private var start = 0

    @inline(never)
    package init(_ reader: inout ByteReader) throws(DecodeError) {
        remainingFields = try reader.readUnsignedVarint("tags")
        if Int64(remainingFields) * 2 > Int64(reader.remaining) {
            throw reader.failure(.lengthTooLarge(Int(remainingFields)), "tags")
        }
    }

    /// Returns the next tag, or nil at the end. The caller must then either read the field and call `end`, or call
    /// `keep`.
    @inline(never)
    package mutating func next(_ reader: inout ByteReader) throws(DecodeError) -> UInt32? {
        if remainingFields == 0 { return nil }
        remainingFields -= 1
        tag = try reader.readUnsignedVarint("tag")
        guard Int64(tag) > previous else { throw reader.failure(.tagOutOfOrder(tag), "tag") }
        previous = Int64(tag)
        size = Int(try reader.readUnsignedVarint("tag size"))
        guard size <= reader.remaining else { throw reader.failure(.lengthTooLarge(size), "tag size") }
        start = reader.position
        return tag
    }

    /// Verifies that decoding a known field consumed exactly its declared size.
    @inline(never)
    package func end(_ reader: inout ByteReader, _ field: StaticString) throws(DecodeError) {
        guard reader.position == start + size else {
            throw reader.failure(
                .invalidValue("tag \(tag) declares \(size) bytes, but its value has \(reader.position - start)"), field)
        }
    }

    /// Keeps the bytes of an unknown field.
    @inline(never)
    package func keep(_ reader: inout ByteReader, in tags: inout UnknownTags) throws(DecodeError) {
        try reader.charge(1, stride: MemoryLayout<UnknownTags.Entry>.stride, field: "tags")
        tags.append(tag, bytes: try reader.readSlice(size, field: "tag"))
    }
}

/// Writes a tagged field section, merging known and unknown fields in tag order.
package struct TagWriter {
    private var unknown: ArraySlice<UnknownTags.Entry>

    package init(_ writer: inout ByteWriter, _ tags: UnknownTags, known: Int) {
        unknown = tags.entries[...]
        writer.writeUnsignedVarint(UInt32(truncatingIfNeeded: known + tags.entries.count))
    }

    /// Writes the unknown fields before `tag`, then the tag and size of the known field.
    package mutating func begin(_ writer: inout ByteWriter, tag: UInt32, size: Int) {
        while let entry = unknown.first, entry.tag < tag {
            TagWriter.write(entry, to: &writer)
            unknown.removeFirst()
        }
        writer.writeUnsignedVarint(tag)
        writer.writeUnsignedVarint(UInt32(truncatingIfNeeded: size))
    }

    package func finish(_ writer: inout ByteWriter) {
        for entry in unknown { TagWriter.write(entry, to: &writer) }
    }

    static func write(_ entry: UnknownTags.Entry, to writer: inout ByteWriter) {
        writer.writeUnsignedVarint(entry.tag)
        writer.writeUnsignedVarint(UInt32(truncatingIfNeeded: entry.bytes.count))
        writer.write(entry.bytes)
    }
}

extension ByteReader {
    /// Reads the tagged field section of a struct that defines no tags.
    package mutating func readUnknownTags() throws(DecodeError) -> UnknownTags {
        var kept = UnknownTags()
        var tags = try TagReader(&self)
        while try tags.next(&self) != nil { try tags.keep(&self, in: &kept) }
        return kept
    }
}

extension ByteWriter {
    /// Writes the tagged field section of a struct that defines no tags.
    package mutating func writeTags(_ tags: UnknownTags) {
        writeUnsignedVarint(UInt32(truncatingIfNeeded: tags.entries.count))
        for entry in tags.entries { TagWriter.write(entry, to: &self) }
    }
}
