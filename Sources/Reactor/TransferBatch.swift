// Receives and sends on many sockets with one system call, by io_uring. For a few bytes a system call costs about as much as the
// work in it. Used only on the loop's thread.

import Bytes
import CLinux

/// The transfers of one system call, with their results until the next one.
@safe
package final class TransferBatch {
    /// The greatest number of sockets in one call.
    static let socketsMax = Int(MARTLET_TRANSFERS_MAX)
    /// The greatest number of bytes that are received from one socket.
    static let receiveMax = 256

    // Safety: all three are valid from init to deinit; `socketsMax` transfers, and as many times `receiveMax` bytes.
    private let ring: OpaquePointer
    private let transfers: UnsafeMutablePointer<martlet_transfer>
    private let room: UnsafeMutableRawPointer

    /// Nil if the kernel has no io_uring, or does not allow its use.
    package init?() {
        guard let made = unsafe martlet_ring_create() else { return nil }
        unsafe ring = made
        unsafe transfers = .allocate(capacity: TransferBatch.socketsMax)
        unsafe room = .allocate(byteCount: TransferBatch.socketsMax * TransferBatch.receiveMax, alignment: 64)
    }

    deinit {
        unsafe martlet_ring_destroy(ring)
        unsafe transfers.deallocate()
        unsafe room.deallocate()
    }

    /// Receives for `transports`, at most `socketsMax`.
    func receive(for transports: [SocketTransport]) {
        for (index, transport) in transports.enumerated() {
            unsafe transfers[index] = martlet_transfer(
                bytes: room + index * TransferBatch.receiveMax, count: UInt32(clamping: TransferBatch.receiveMax),
                socket: transport.socket, result: 0)
        }
        check(unsafe martlet_ring_receive(ring, transfers, UInt32(clamping: transports.count)))
    }

    /// Sends the `only` piece of each of `transports`, at most `socketsMax`. Skips those without one.
    func send(for transports: ArraySlice<SocketTransport>) {
        for (index, transport) in transports.enumerated() {
            // Safety: the transport holds the piece until it is told how much was sent.
            let piece = unsafe (transport.only ?? .empty).gathered
            unsafe transfers[index] = martlet_transfer(
                bytes: UnsafeMutableRawPointer(mutating: piece.base), count: UInt32(clamping: piece.count),
                socket: transport.socket,
                result: 0)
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
