// One TCP connection. All functions are called on the thread of its event loop.
//
// Fairness: in one turn of the loop a connection receives once, at most `receiveMax` bytes, and sends at most `sendShare` bytes, or
// a little more if that is all; less beside connections with small responses. The rest follows in later turns, even if the kernel would accept it at once. The connection waits
// for writability only after the kernel has rejected bytes. An idle connection has this object and a slot of the poller, but no
// buffer.

import Basics
package import Bytes
package import Environment
import Glibc
import CLinux
import Synchronization

/// The transport of the real environment.
///
/// The callback `sent` reports data that was sent after `send` had returned; `unsentCount` shows what `send` itself has sent.
/// `closed` is never called inside a function of this object.
package final class SocketTransport: Transport, EventSource {
    /// The greatest number of bytes that a connection sends in one turn.
    package static let sendShare = 256 * 1024
    /// The share for `politeNanoseconds` after another connection has sent no more than `sendRest`. It takes four times the system calls.
    package static let politeShare = 64 * 1024
    private static let politeNanoseconds: Int64 = 20_000_000
    /// A rest of up to this size is sent in the same turn, so that the header of a response does not need another one.
    package static let sendRest = 16 * 1024
    /// The greatest number of bytes that a connection receives in one turn.
    package static let receiveMax = 256 * 1024

    private let owner: RealLoop
    private let peer: PeerAddress
    private let local: PeerAddress
    private let isOutgoing: Bool
    private(set) var socket: Int32
    private var isReading = true
    private var isFull = false
    private var isResuming = false
    private var isDraining = false
    private var watched: Readiness = []
    private var watch: Watch?
    private var handler: (any TransportHandler)?
    private var queue = SendQueue()
    private var shareTurn: UInt64 = 0
    private var shareLeft = 0

    /// Creates the connection of an open, connected, nonblocking `socket`, which it closes later.
    init(_ loop: RealLoop, socket: Int32, peer: PeerAddress, isOutgoing: Bool = false) {
        self.isOutgoing = isOutgoing
        owner = loop
        self.socket = socket
        self.peer = peer
        local = PeerAddress(localEndOf: socket)
    }

    deinit { if socket >= 0 { release() } }

    package var loop: any EventLoop { owner }
    package var localAddress: SocketAddress { local.address }
    package var remoteAddress: SocketAddress { peer.address }
    package var unsentCount: Int { queue.unsentCount }

    package func start(_ handler: any TransportHandler) {
        owner.assertInside()
        precondition(watch == nil && self.handler == nil, "a connection is started once")
        guard socket >= 0 else { return }
        self.handler = handler
        watched = isReading ? .reading : []
        do throws(NetworkError) {
            watch = try owner.watch(socket, for: watched, self)
        } catch {
            return end(.failed(error))
        }
        flush()
    }

    package func send(_ pieces: [Outgoing]) {
        owner.assertInside()
        guard socket >= 0, !isDraining else { return }
        queue.append(pieces)
        if queue.unsentCount <= SocketTransport.sendRest { owner.lastShortSend = (socket, owner.now) }
        flush()
    }

    package func setReading(_ isReading: Bool) {
        owner.assertInside()
        self.isReading = isReading
        updateInterest()
    }

    package func setDeferred(_ isDeferred: Bool) {
        owner.assertInside()
        guard let watch, isDeferred != watch.isDeferred else { return }
        owner.forget(watch)
        self.watch = nil
        do throws(NetworkError) {
            self.watch = try owner.watch(socket, for: watched, isDeferred: isDeferred, self)
        } catch {
            end(.failed(error))
        }
    }

    package var descriptor: Int32? { socket >= 0 ? socket : nil }

    package func closeAfterSending() {
        owner.assertInside()
        guard socket >= 0, !isDraining else { return }
        isDraining = true
        isReading = false
        updateInterest()
        if queue.isEmpty { end(.closedHere) }
    }

    package func close() {
        owner.assertInside()
        if isOutgoing, socket >= 0 { forgetUnacknowledged() }
        end(.closedHere)
    }

    /// Makes the kernel drop the data that the peer has not received. Otherwise it would send them for minutes after the socket was
    /// closed, and a request could arrive after others that came on a later connection.
    private func forgetUnacknowledged() {
        var now = linger(l_onoff: 1, l_linger: 0)
        // Safety: the kernel copies the value during the call.
        _ = unsafe setsockopt(socket, SOL_SOCKET, SO_LINGER, &now, socklen_t(MemoryLayout<linger>.size))
    }

    func loopEnds() { end(.closedHere) }

    // MARK: Events

    func ready(_ readiness: Readiness) {
        if !isReading, !readiness.isDisjoint(with: [.failure, .hangUp]) {
            let error = martlet_socket_error(socket)
            return end(error == 0 ? .endOfStream : .failed(NetworkError(errno: -error, "poll")))
        }
        if readiness.contains(.writing) {
            isFull = false
            progress()
        }
        if isReading, socket >= 0, !readiness.isDisjoint(with: [.reading, .failure, .hangUp]) { receiveAlone() }
    }

    /// The queued data, if that is one piece in memory and not larger than the share of a turn; otherwise nil.
    var only: ByteSlice? {
        socket >= 0 && !isFull && queue.unsentCount <= share ? queue.only : nil
    }

    /// Handles the result of a send that the loop has made together with others: `count` bytes of `only` were sent.
    func sentTogether(_ count: Int) {
        share -= count
        queue.advance(count)
    }

    /// Sends the next share. The loop calls this in a new turn, and after it has collected the data of several connections.
    func continueSending(after sent: Int) {
        isResuming = false
        if socket >= 0 { progress(after: sent) }
    }

    private func progress(after sent: Int = 0, gathers: Bool = true) {
        let before = queue.unsentCount
        flush(gathers: gathers)
        if sent > 0 || queue.unsentCount < before { handler?.sent() }
    }

    private func updateInterest() {
        guard let watch, socket >= 0 else { return }
        var wanted: Readiness = isReading ? .reading : []
        if isFull { wanted.insert(.writing) }
        guard wanted != watched else { return }
        watched = wanted
        owner.change(watch, to: wanted)
    }

    // MARK: Receiving

    private func receiveAlone() { unsafe receive { unsafe owner.calls.receive(socket, into: $0) } }

    /// Handles bytes that the loop has received together with those of other connections.
    func received(_ index: Int, of batch: TransferBatch) {
        let result = batch.result(index)
        var rest = unsafe batch.received(index)
        repeat {
            guard socket >= 0 else { return }
            unsafe receive { target in
                guard result > 0 else { return result }
                let count = min(target.count, rest.count)
                // Safety: `count` bytes are in both.
                unsafe target.copyMemory(from: UnsafeRawBufferPointer(rebasing: rest.prefix(count)))
                unsafe rest = UnsafeRawBufferPointer(rebasing: rest.dropFirst(count))
                return count
            }
        } while unsafe !rest.isEmpty
        guard result == TransferBatch.receiveMax, isReading, socket >= 0 else { return }
        // There may be more bytes, or the end of the stream. The responses must be sent before that is handled.
        progress(gathers: false)
        if socket >= 0 { receiveAlone() }
    }

    /// Receives by `call`, which returns a result as `SystemCalls.receive` does, and passes the bytes to the handler.
    private func receive(by call: (UnsafeMutableRawBufferPointer) -> Int) {
        let target: (memory: Memory, offset: Int)
        var room = 0
        let asked = handler?.receiveTarget()
        if let asked {
            target = (asked.memory, asked.offset)
            room = asked.capacity
        } else {
            target = owner.receiving.room(from: owner.buffers)
            room = target.memory.capacity - target.offset
        }
        room = min(room, SocketTransport.receiveMax)
        // Safety: the bytes from `offset` on belong to the handler that asked for them, or are covered by no slice.
        let count = unsafe target.memory.withMutableBytes(in: target.offset..<target.offset + room) { unsafe call($0) }
        if count > 0 {
            if asked == nil { owner.receiving.advance(count) }
            handler?.received(
                ByteSlice(target.memory, offset: target.offset, count: count), isInTarget: asked != nil)
        } else if count == 0 {
            end(.endOfStream)
        } else if let error = failure(count, "recv") {
            end(.failed(error))
        }
    }

    /// The error for `result` of a system call; nil if the call is to be repeated later.
    private func failure(_ result: Int, _ operation: String) -> NetworkError? {
        let number = Int32(clamping: -result)
        if number == EAGAIN || number == EINTR { return nil }
        precondition(number != EBADF && number != EFAULT, "\(operation) on an open socket with memory of ours")
        return NetworkError(errno: number, operation)
    }

    // MARK: Sending

    /// The number of bytes that may still be sent in this turn.
    private var share: Int {
        get { shareTurn == owner.turn ? shareLeft : wholeShare }
        set { (shareTurn, shareLeft) = (owner.turn, newValue) }
    }

    private var wholeShare: Int {
        let other = owner.lastShortSend
        let isPolite = other.socket != socket && other.at.nanoseconds > owner.now.nanoseconds - SocketTransport.politeNanoseconds
        return isPolite ? SocketTransport.politeShare : SocketTransport.sendShare
    }

    /// Sends until the queue is empty, the kernel accepts no more, or the share of this turn is used up. With `gathers` the loop
    /// may send the data together with those of other connections.
    private func flush(gathers: Bool = true) {
        guard watch != nil, socket >= 0, !isFull else { return }
        guard !gathers || !owner.gathersSends else { return resumeLater() }
        while !queue.isEmpty, !isFull, socket >= 0, share > 0 { sendOnce() }
        guard socket >= 0 else { return }
        if !queue.isEmpty {
            queue.freeSent()
            guard isFull else { return resumeLater() }
        }
        updateInterest()
        if isDraining, queue.isEmpty { end(.closedHere) }
    }

    private func resumeLater() {
        updateInterest()
        guard !isResuming else { return }
        isResuming = true
        owner.resumeInNextTurn(self)
    }

    private func sendOnce() {
        let isEnd = queue.unsentCount <= share + SocketTransport.sendRest
        switch queue.next(limit: isEnd ? queue.unsentCount : share, into: owner.gathering) {
        case .nothing: break
        case .gathered:
            let count = owner.gathering.byteCount
            let hasMore = queue.unsentCount > count
            // Safety: the queue holds the slices until `advance`.
            let sent = unsafe owner.calls.send(socket, owner.gathering.buffer, more: hasMore)
            took(sent, of: count, "sendmsg")
        case .file(let region):
            guard let file = region.source as? RealFile else {
                preconditionFailure("a region of a file that another file system opened")
            }
            let sent = owner.calls.sendFile(
                socket, from: file.descriptor.raw, at: region.position, count: region.count)
            if sent == 0 { return end(.failed(NetworkError(.shortFile, "sendfile"))) }
            took(sent, of: region.count, "sendfile")
        }
    }

    private func took(_ result: Int, of count: Int, _ operation: String) {
        if result >= 0 {
            share -= result
            queue.advance(result)
        } else if result == -Int(EAGAIN) {
            isFull = true
        } else if let error = failure(result, operation) {
            end(.failed(error))
        }
    }

    // MARK: End

    private func end(_ reason: CloseReason) {
        guard socket >= 0 else { return }
        if isDraining, reason == .closedHere { martlet_end_sending(socket) }
        if let watch { owner.forget(watch) }
        watch = nil
        queue.removeAll()
        release()
        guard let handler else { return }
        self.handler = nil
        owner.runNext { handler.closed(reason) }
    }

    private func release() {
        _ = martlet_close(socket)
        socket = -1
        owner.connectionCount.subtract(1, ordering: .relaxed)
    }
}
