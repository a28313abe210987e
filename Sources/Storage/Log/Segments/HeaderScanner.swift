// Reads only the batch headers of a .log file, to confirm what a derived file says about them. Checksums are not
// verified, so the cost does not grow with the size of the batches.

import Basics
import Bytes
import Environment
import Records

struct HeaderScanner {
    /// Covers the batches between two index entries at the default interval.
    private static let blockSize = 4096 + 512

    private let file: any File
    private let size: Int
    private var position: Int
    private var block = ByteSlice.empty

    init(_ file: any File, from position: Int = 0, size: Int) {
        self.file = file
        self.size = size
        self.position = position
    }

    /// False if `next` has stopped at bytes that are no batch.
    var isAtEnd: Bool { position == size }

    /// Returns the next header without moving past it.
    mutating func peek() throws(StorageError) -> BatchHeader? {
        guard position >= 0, position < size else { return nil }
        if block.count < BatchHeader.size {
            block = try file.storage.read(at: position, count: min(HeaderScanner.blockSize, size - position))
        }
        guard let header = BatchHeader(block), header.isPlausible, header.byteCount <= size - position else {
            return nil
        }
        return header
    }

    mutating func next() throws(StorageError) -> BatchHeader? {
        guard let header = try peek() else { return nil }
        position += header.byteCount
        block = block.dropFirst(min(header.byteCount, block.count))
        return header
    }
}

extension Segment {
    /// Scans the first `size` bytes, from a batch at or shortly before `offset`.
    func headers(from offset: Offset, size: Int) throws(StorageError) -> HeaderScanner {
        let file = try file()
        if offset > base, let entry = try entries(around: offset, mayWait: true).below {
            var scanner = HeaderScanner(file, from: Int(entry.position), size: size)
            if let first = try scanner.peek(), (base...offset).contains(first.baseOffset) { return scanner }
        }
        return HeaderScanner(file, size: size)
    }
}
