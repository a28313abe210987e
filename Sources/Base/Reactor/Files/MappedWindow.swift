// A read-only mapping of the first bytes of a file.
//
// Every access copies bytes by `martlet_copy_mapped`, which turns a SIGBUS into an error: the disk has failed, or the
// file has become shorter. The mapping ends with the last reference, also after the file was closed.
//
// A page fault also maps the pages around it (64 KiB). These would count as resident memory of the process, up to the
// size of the log, though they belong to the page cache. So a window releases its pages after a number of such groups.
// A window that is not larger than these keeps them.

package import Bytes
import CLinux
package import Environment
import Synchronization

/// A window of the real file system.
///
/// Proof of `@unchecked Sendable`: the address is constant and the mapping is only read.
@safe
package final class MappedWindow: ReadWindow, @unchecked Sendable {
    package let count: Int
    private let path: String
    // Safety: the start of a mapping of `count` bytes from init to deinit; nil if that is none.
    private let base: UnsafeMutableRawPointer?
    private let lastGroup = Atomic<Int>(-1)
    private let groupsTouched = Atomic<Int>(0)
    /// The number of mapped groups of 64 KiB after which the window releases all of them.
    private static let maxGroups = 16
    /// Installs the handler for SIGBUS, once, before the first mapping of the process.
    private static let catchesFaults = martlet_install_fault_handler() == 0

    init(_ descriptor: Int32, count: Int, path: String) throws(FileError) {
        precondition(count >= 0, "a count of bytes")
        precondition(MappedWindow.catchesFaults, "a signal handler can be set")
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
        release(after: position >> 16)
    }

    /// Counts mapped groups. Another thread may change the count at the same time, which only changes when the pages
    /// are released.
    private func release(after group: Int) {
        guard count > MappedWindow.maxGroups << 16 else { return }
        guard lastGroup.exchange(group, ordering: .relaxed) != group else { return }
        guard groupsTouched.add(1, ordering: .relaxed).newValue >= MappedWindow.maxGroups else { return }
        groupsTouched.store(0, ordering: .relaxed)
        // Safety: the whole mapping; pages that are given back are read from the file again.
        if let base = unsafe base { unsafe martlet_give_back(base, count) }
    }

    package func copy(at position: Int, count: Int, into memory: Memory) throws(FileError) {
        precondition(position >= 0 && count >= 0 && count <= self.count - position, "a range inside the window")
        // Safety: the range was checked just above, the block checks its own.
        try unsafe memory.withMutableBytes(in: 0..<count) { target throws(FileError) in
            try unsafe copyOut(position, length: count, target: target.baseAddress)
        }
    }

    package func load<Value: FixedWidthInteger & BitwiseCopyable>(
        _ type: Value.Type, at position: Int
    ) throws(FileError) -> Value {
        let size = MemoryLayout<Value>.size
        precondition(position >= 0 && size <= count - position, "a range inside the window")
        var value: Value = 0
        // Safety: the variable has `size` bytes, and any bits are a value of an integer type.
        try unsafe withUnsafeMutableBytes(of: &value) { target throws(FileError) in
            try unsafe copyOut(position, length: size, target: target.baseAddress)
        }
        return Value(bigEndian: value)
    }

    package func isResident(_ range: Range<Int>) -> Bool {
        guard range.lowerBound >= 0, range.upperBound <= count else { return false }
        // Safety: the range is inside the mapping, and its pages are queried but not accessed.
        guard !range.isEmpty, let base = unsafe base else { return range.isEmpty }
        return unsafe martlet_mapped_is_resident(base, range.lowerBound, range.count) == 1
    }
}
