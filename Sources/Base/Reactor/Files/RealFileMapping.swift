// A read-only memory mapping of the start of a file.
//
// Every access copies through `martlet_copy_mapped`, which converts SIGBUS (disk failure or truncation) into an error.
// The mapping remains valid until deallocation, even after the file is closed.
//
// Each page fault maps the surrounding 64 KiB (fault-around). Those pages belong to the page cache but count toward the
// process's RSS, which could grow to the size of the log. The mapping therefore releases its pages after `maxRegions`
// such regions have been touched. Smaller mappings keep their pages.

package import Bytes
import CLinux
package import Environment
import Synchronization

/// The production `FileMapping`.
///
/// Proof of `@unchecked Sendable`: the address is constant and the mapping is only read.
@safe
package final class RealFileMapping: FileMapping, @unchecked Sendable {
    package let count: Int
    private let path: String
    // Safety: points to a mapping of `count` bytes from init to deinit; nil if `count` is 0.
    private let base: UnsafeMutableRawPointer?
    private let lastRegion = Atomic<Int>(-1)
    private let regionsTouched = Atomic<Int>(0)
    /// The number of 64 KiB regions touched before all pages are released.
    private static let maxRegions = 16
    /// Installs the handler for SIGBUS, once, before the first mapping of the process.
    private static let isFaultHandlerInstalled = martlet_install_fault_handler() == 0

    init(_ descriptor: Int32, count: Int, path: String) throws(FileError) {
        precondition(count >= 0, "negative mapping length")
        precondition(RealFileMapping.isFaultHandlerInstalled, "cannot install a signal handler")
        self.count = count
        self.path = path
        guard count > 0 else {
            unsafe base = nil
            return
        }
        var mapped: UnsafeMutableRawPointer?
        let result = unsafe martlet_map(descriptor, count, &mapped)
        unsafe base = mapped
        guard result == 0 else { throw FileError(errno: -result, operation: "mmap", path: path) }
    }

    deinit { if let base = unsafe base { unsafe martlet_unmap(base, count) } }

    // Safety: `target` can hold `length` bytes, and the caller has checked the range.
    private func copyOut(_ position: Int, length: Int, target: UnsafeMutableRawPointer?) throws(FileError) {
        guard length > 0, let base = unsafe base, let target = unsafe target else { return }
        let result = unsafe martlet_copy_mapped(target, base + position, length)
        guard result == 0 else { throw FileError(.inputOutput, operation: "read mapping", path: path, errno: -result) }
        releasePagesIfNeeded(after: position >> 16)
    }

    /// Counts touched regions and releases the pages at the limit. A race on the count affects only when pages are
    /// released.
    private func releasePagesIfNeeded(after region: Int) {
        guard count > RealFileMapping.maxRegions << 16 else { return }
        guard lastRegion.exchange(region, ordering: .relaxed) != region else { return }
        guard regionsTouched.add(1, ordering: .relaxed).newValue >= RealFileMapping.maxRegions else { return }
        regionsTouched.store(0, ordering: .relaxed)
        // Safety: the range is exactly the mapping. Released pages fault back in from the file.
        if let base = unsafe base { unsafe martlet_give_back(base, count) }
    }

    package func copy(at position: Int, count: Int, into memory: Memory) throws(FileError) {
        precondition(position >= 0 && count >= 0 && count <= self.count - position, "range is outside the mapping")
        // Safety: the source range was checked above, and `Memory` checks the destination range.
        try unsafe memory.withMutableBytes(in: 0..<count) { target throws(FileError) in
            try unsafe copyOut(position, length: count, target: target.baseAddress)
        }
    }

    package func loadUInt64(at position: Int) throws(FileError) -> UInt64 {
        let size = MemoryLayout<UInt64>.size
        precondition(position >= 0 && size <= count - position, "range is outside the mapping")
        var value: UInt64 = 0
        // Safety: `value` is `size` bytes long, and every bit pattern is a valid integer.
        try unsafe withUnsafeMutableBytes(of: &value) { target throws(FileError) in
            try unsafe copyOut(position, length: size, target: target.baseAddress)
        }
        return UInt64(bigEndian: value)
    }

    package func isResident(_ range: Range<Int>) -> Bool {
        guard range.lowerBound >= 0, range.upperBound <= count else { return false }
        // Safety: the range is inside the mapping, and its pages are queried but not accessed.
        guard !range.isEmpty, let base = unsafe base else { return range.isEmpty }
        return unsafe martlet_mapped_is_resident(base, range.lowerBound, range.count) == 1
    }
}
