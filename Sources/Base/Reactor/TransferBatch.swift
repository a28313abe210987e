// Uses io_uring to send or receive on many sockets in one system call. For small transfers, the call overhead is about
// as large as the work itself. Used only on the loop's thread.

import Bytes
import CLinux

/// A reusable batch of socket transfers. Results remain valid until the next submission.
@safe
package final class TransferBatch {
    /// The maximum number of sockets per batch.
    static let maxSockets = Int(MARTLET_TRANSFERS_MAX)
    /// The maximum bytes received per socket.
    static let maxReceiveBytes = 256

    // Safety: all three are valid from init to deinit, and sized for `maxSockets` transfers of `maxReceiveBytes` each.
    private let ring: OpaquePointer
    private let transfers: UnsafeMutablePointer<martlet_transfer>
    private let receiveBuffer: UnsafeMutableRawPointer

    /// Nil if the kernel has no io_uring, or does not allow its use.
    package init?() {
        guard let newRing = unsafe martlet_ring_create() else { return nil }
        unsafe ring = newRing
        unsafe transfers = .allocate(capacity: TransferBatch.maxSockets)
        unsafe receiveBuffer = .allocate(
            byteCount: TransferBatch.maxSockets * TransferBatch.maxReceiveBytes, alignment: 64)
    }

    deinit {
        unsafe martlet_ring_destroy(ring)
        unsafe transfers.deallocate()
        unsafe receiveBuffer.deallocate()
    }

    /// Receives on up to `maxSockets` transports.
    func receive(for transports: [SocketTransport]) {
        for (index, transport) in transports.enumerated() {
            unsafe transfers[index] = martlet_transfer(
                bytes: receiveBuffer + index * TransferBatch.maxReceiveBytes,
                count: UInt32(clamping: TransferBatch.maxReceiveBytes),
                socket: transport.socket, result: 0)
        }
        check(unsafe martlet_ring_receive(ring, transfers, UInt32(clamping: transports.count)))
    }

    /// Sends the single queued chunk of each transport, for at most `maxSockets` transports. Skips transports without
    /// one.
    func send(for transports: ArraySlice<SocketTransport>) {
        for (index, transport) in transports.enumerated() {
            // Safety: the transport retains the chunk until it is told how much was sent.
            let vector = unsafe (transport.singleChunk ?? .empty).ioVector
            unsafe transfers[index] = martlet_transfer(
                bytes: UnsafeMutableRawPointer(mutating: vector.base), count: UInt32(clamping: vector.count),
                socket: transport.socket, result: 0)
        }
        check(unsafe martlet_ring_send(ring, transfers, UInt32(clamping: transports.count)))
    }

    private func check(_ result: Int32) { precondition(result == 0, "io_uring_enter failed (error \(-result))") }

    /// A transfer's byte count or negated errno.
    func result(_ index: Int) -> Int { Int(unsafe transfers[index].result) }

    /// The number of bytes sent; 0 on error.
    func sent(_ index: Int) -> Int { max(0, result(index)) }

    /// The received bytes.
    func received(_ index: Int) -> UnsafeRawBufferPointer {
        unsafe UnsafeRawBufferPointer(start: transfers[index].bytes, count: max(0, result(index)))
    }
}
