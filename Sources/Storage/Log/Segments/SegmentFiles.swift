// The file names in a partition directory, which match Kafka's:
//
//     <topic>-<partition>/00000000000000000000.log         batches
//                         00000000000000000000.index       offset index
//                         00000000000000000000.timeindex   time index
//                         00000000000000000000.txnindex    aborted transactions
//                         00000000000000000000.snapshot    producer state before this offset
//                         leader-epoch-checkpoint, partition.metadata

package import Basics

/// The kinds of files that are named by an offset.
package enum SegmentFileKind: String, CaseIterable, Sendable {
    case log = "log"
    case offsetIndex = "index"
    case timeIndex = "timeindex"
    case transactionIndex = "txnindex"
    case producerSnapshot = "snapshot"
}

package enum SegmentFiles {
    /// The suffix of a file that will be removed.
    package static let deletedSuffix = ".deleted"
    /// The suffix of the files of a compacted segment that is being written.
    package static let cleanedSuffix = ".cleaned"
    /// The suffix of the files of a compacted segment that replaces others.
    package static let swapSuffix = ".swap"

    /// The range of base offsets for which no offset in the segment can overflow.
    static let validBaseOffsets = Offset.zero..<Offset(.max - 2 * Int64(Int32.max))

    /// The file name: `base` padded to 20 digits, with the extension for `kind`.
    package static func name(_ base: Offset, kind: SegmentFileKind) -> String {
        let digits = String(base.rawValue)
        return String(repeating: "0", count: max(0, 20 - digits.utf8.count)) + digits + "." + kind.rawValue
    }

    /// Returns the base offset and kind of a file; nil for other names, such as those with a suffix.
    package static func parse(_ name: String) -> (base: Offset, kind: SegmentFileKind)? {
        let digits = name.utf8.prefix(20)
        let rest = name.utf8.dropFirst(20)
        guard rest.first == UInt8(ascii: "."),
            let kind = SegmentFileKind(rawValue: String(Substring(rest.dropFirst()))),
            let base = Int64(Substring(digits)).map({ Offset($0) }), validBaseOffsets.contains(base)
        else { return nil }
        return (base, kind)
    }

    /// Returns the base offset and kind of a file with `suffix`; nil for other names.
    package static func parse(_ name: String, suffix: String) -> (base: Offset, kind: SegmentFileKind)? {
        name.hasSuffix(suffix) ? parse(String(name.dropLast(suffix.count))) : nil
    }
}
