// A system call interface that tests replace to simulate a full socket, an interrupted call, a short write or a failing
// disk.
//
// Rule: a negative result is a negated errno, and nothing here retries. `LinuxCalls` is zero-sized, so the existential
// needs no allocation. Thread-safe.

package import CLinux

/// System calls for sockets and open files.
package protocol SystemCalls: Sendable {
    /// recv: returns the number of bytes, 0 at the end of the stream.
    func receive(_ socket: Int32, into target: UnsafeMutableRawBufferPointer) -> Int
    /// sendmsg. `more` indicates that more data follows immediately.
    func send(_ socket: Int32, chunks: UnsafeBufferPointer<martlet_piece>, more: Bool) -> Int
    /// Creates an io_uring batch for sends and receives, or returns nil if the kernel does not support it.
    func makeTransferBatch() -> TransferBatch?
    /// sendfile: returns the number of bytes, 0 at the end of the file.
    func sendFile(_ socket: Int32, from file: Int32, at position: Int, count: Int) -> Int
    /// accept4: returns a nonblocking socket and the address of the peer.
    func accept(_ socket: Int32, peer: inout PeerAddress) -> Int32
    /// pread: returns the number of bytes, 0 at the end of the file.
    func read(_ file: Int32, at position: Int, into target: UnsafeMutableRawBufferPointer) -> Int
    /// pwritev of at most 1024 buffers.
    func write(_ file: Int32, at position: Int, chunks: UnsafeBufferPointer<martlet_piece>) -> Int
    /// fdatasync.
    func sync(_ file: Int32) -> Int32
    /// fsync of an open directory.
    func syncDirectory(_ directory: Int32) -> Int32
    /// syncfs on the file system containing an open directory.
    func syncDisk(_ directory: Int32) -> Int32
    /// ftruncate.
    func truncate(_ file: Int32, to size: Int) -> Int32
}

extension SystemCalls {
    package func makeTransferBatch() -> TransferBatch? { nil }
}

/// The production `SystemCalls`.
package struct LinuxCalls: SystemCalls {
    package init() {}

    // Safety: every call passes the buffer's own bounds, and the kernel retains no pointer.

    package func receive(_ socket: Int32, into target: UnsafeMutableRawBufferPointer) -> Int {
        unsafe martlet_receive(socket, target.baseAddress, target.count)
    }

    package func send(_ socket: Int32, chunks: UnsafeBufferPointer<martlet_piece>, more: Bool) -> Int {
        unsafe martlet_send(socket, chunks.baseAddress, chunks.count, more ? 1 : 0)
    }

    package func makeTransferBatch() -> TransferBatch? { TransferBatch() }

    package func sendFile(_ socket: Int32, from file: Int32, at position: Int, count: Int) -> Int {
        martlet_send_file(socket, file, Int64(position), count)
    }

    package func accept(_ socket: Int32, peer: inout PeerAddress) -> Int32 {
        unsafe martlet_accept(socket, &peer.raw)
    }

    package func read(_ file: Int32, at position: Int, into target: UnsafeMutableRawBufferPointer) -> Int {
        unsafe martlet_read_at(file, target.baseAddress, target.count, Int64(position))
    }

    package func write(_ file: Int32, at position: Int, chunks: UnsafeBufferPointer<martlet_piece>) -> Int {
        unsafe martlet_write_at(file, chunks.baseAddress, Int32(clamping: chunks.count), Int64(position))
    }

    package func sync(_ file: Int32) -> Int32 { martlet_sync_data(file) }

    package func syncDirectory(_ directory: Int32) -> Int32 { martlet_sync_all(directory) }

    package func syncDisk(_ directory: Int32) -> Int32 { martlet_sync_disk(directory) }

    package func truncate(_ file: Int32, to size: Int) -> Int32 { martlet_truncate(file, Int64(size)) }
}
