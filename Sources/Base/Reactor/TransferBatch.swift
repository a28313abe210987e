// Receives and sends on many sockets with one system call, by io_uring. For a few bytes a system call costs about as
// much as the work in it. Used only on the loop's thread.

import Bytes
import CLinux

/// The transfers of one system call, with their results until the next one.
@safe
package final class TransferBatch {
    /// The greatest number of sockets in one call.
    static let maxSockets = Int(MARTLET_TRANSFERS_MAX)
    /// The greatest number of bytes that are received from one socket.
    static let maxReceiveBytes = 256

    // Safety: all three are valid from init to deinit; `maxSockets` transfers, and as many times `maxReceiveBytes`
    // bytes.
    private let ring: OpaquePointer
    private let transfers: UnsafeMutablePointer<martlet_transfer>
    private let receiveBuffer: UnsafeMutableRawPointer

    /// Nil if the kernel has no io_uring, or does not allow its use.
    package init?() {
        guard let made = unsafe martlet_ring_create() else { return nil }
        unsafe ring = made
        unsafe transfers = .allocate(capacity: TransferBatch.maxSockets)
        unsafe receiveBuffer = .allocate(
            byteCount: TransferBatch.maxSockets * TransferBatch.maxReceiveBytes, alignment: 64)
    }

    deinit {
        unsafe martlet_ring_destroy(ring)
        unsafe transfers.deallocate()
        unsafe receiveBuffer.deallocate()
    }

    /// Receives for `transports`, at most `maxSockets`.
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
            let piece = unsafe (transport.singleChunk ?? .empty).ioVector
            unsafe transfers[index] = martlet_transfer(
                bytes: UnsafeMutableRawPointer(mutating: piece.base), count: UInt32(clamping: piece.count),
                socket: transport.socket, result: 0)
        }
        check(unsafe martlet_ring_send(ring, transfers, UInt32(clamping: transports.count)))
    }

    private func check(_ result: Int32) { precondition(result == 0, "io_uring_enter (error \(-result))") }

    /// The result of a transfer, in the form of `SystemCalls`.
    func result(_ index: Int) -> Int { Int(unsafe transfers[index].result) }

    /// The result of a send.
    func sent(_ index: Int) -> Int { max(0, result(index)) }

    /// The received bytes.
    func received(_ index: Int) -> UnsafeRawBufferPointer {
        unsafe UnsafeRawBufferPointer(start: transfers[index].bytes, count: max(0, result(index)))
    }
}
