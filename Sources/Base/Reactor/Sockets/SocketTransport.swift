// A TCP connection. All functions must be called on its event loop.
//
// For fairness, in each loop iteration a connection reads once, up to `maxReceiveBytes` bytes, and sends up to
// `sendBudgetBytes` bytes (slightly more if that drains the queue, less if other connections are sending small
// responses). The rest waits for later iterations even if the kernel would accept it. The connection polls for
// writability only after EAGAIN. An idle connection holds no buffer.

import Basics
package import Bytes
import CLinux
package import Environment
import Glibc
import Synchronization

/// The transport of the real environment.
///
/// The callback `sent` reports data that was sent after `send` had returned; `unsentCount` shows what `send` itself has
/// sent. `closed` is never called inside a function of this object.
package final class SocketTransport: Transport, EventSource {
    /// The maximum bytes sent per loop iteration.
    package static let sendBudgetBytes = 256 * 1024
    /// The budget used for `reducedBudgetNanoseconds` after another connection has sent at most `sendSlackBytes` bytes.
    /// Costs four times as many system calls.
    package static let reducedSendBudgetBytes = 64 * 1024
    private static let reducedBudgetNanoseconds: Int64 = 20_000_000
    /// How far a send may exceed the budget to drain the queue, so that a response header does not cost an extra
    /// iteration.
    package static let sendSlackBytes = 16 * 1024
    /// The maximum bytes received per loop iteration.
    package static let maxReceiveBytes = 256 * 1024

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
    private var budgetIteration: UInt64 = 0
    private var remainingBudget = 0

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
            watch = try owner.watch(socket, for: watched, source: self)
        } catch {
            return end(.failed(error))
        }
        flush()
    }

    package func send(_ chunks: [Outgoing]) {
        owner.assertInside()
        guard socket >= 0, !isDraining else { return }
        queue.append(chunks)
        if queue.unsentCount <= SocketTransport.sendSlackBytes { owner.lastShortSend = (socket, owner.now) }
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
        owner.unwatch(watch)
        self.watch = nil
        do throws(NetworkError) {
            self.watch = try owner.watch(socket, for: watched, isDeferred: isDeferred, source: self)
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
        if isOutgoing, socket >= 0 { resetOnClose() }
        end(.closedHere)
    }

    /// Makes the kernel drop the data that the peer has not received. Otherwise it would send them for minutes after
    /// the socket was closed, and a request could arrive after others that came on a later connection.
    private func resetOnClose() {
        var now = linger(l_onoff: 1, l_linger: 0)
        // Safety: the kernel copies the value during the call.
        _ = unsafe setsockopt(socket, SOL_SOCKET, SO_LINGER, &now, socklen_t(MemoryLayout<linger>.size))
    }

    func loopDidStop() { end(.closedHere) }

    // MARK: Events

    func ready(_ readiness: Readiness) {
        if !isReading, !readiness.isDisjoint(with: [.failure, .hangUp]) {
            let error = martlet_socket_error(socket)
            return end(error == 0 ? .endOfStream : .failed(NetworkError(errno: -error, operation: "poll")))
        }
        if readiness.contains(.writing) {
            isFull = false
            progress()
        }
        if isReading, socket >= 0, !readiness.isDisjoint(with: [.reading, .failure, .hangUp]) { receiveUnbatched() }
    }

    /// The queued data, if it is a single in-memory chunk within this iteration's send budget.
    var singleChunk: ByteSlice? {
        socket >= 0 && !isFull && queue.unsentCount <= sendBudget ? queue.singleChunk : nil
    }

    /// Handles the result of a send that the loop has made together with others: `count` bytes of `singleChunk` were
    /// sent.
    func didSendBatched(_ count: Int) {
        sendBudget -= count
        queue.advance(count)
    }

    /// Resumes sending. Called in a new iteration, or after the loop has batched sends from several connections.
    func continueSending(after sent: Int) {
        isResuming = false
        if socket >= 0 { progress(after: sent) }
    }

    private func progress(after sent: Int = 0, allowBatching: Bool = true) {
        let before = queue.unsentCount
        flush(allowBatching: allowBatching)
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

    private func receiveUnbatched() { unsafe receive { unsafe owner.calls.receive(socket, into: $0) } }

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
        guard result == TransferBatch.maxReceiveBytes, isReading, socket >= 0 else { return }
        // There may be more bytes, or the end of the stream. The responses must be sent before that is handled.
        progress(allowBatching: false)
        if socket >= 0 { receiveUnbatched() }
    }

    /// Receives by `call`, which returns a result as `SystemCalls.receive` does, and passes the bytes to the handler.
    private func receive(by call: (UnsafeMutableRawBufferPointer) -> Int) {
        let target: (memory: Memory, offset: Int)
        var capacity = 0
        let requested = handler?.receiveTarget()
        if let requested {
            target = (requested.memory, requested.offset)
            capacity = requested.capacity
        } else {
            target = owner.receiveBlock.freeSpace(from: owner.buffers)
            capacity = target.memory.capacity - target.offset
        }
        capacity = min(capacity, SocketTransport.maxReceiveBytes)
        // Safety: the bytes from `offset` on belong to the handler that asked for them, or are covered by no slice.
        let count = unsafe target.memory.withMutableBytes(in: target.offset..<target.offset + capacity) {
            unsafe call($0)
        }
        if count > 0 {
            if requested == nil { owner.receiveBlock.advance(count) }
            handler?.received(
                ByteSlice(target.memory, offset: target.offset, count: count), isInTarget: requested != nil)
        } else if count == 0 {
            end(.endOfStream)
        } else if let error = failure(count, operation: "recv") {
            end(.failed(error))
        }
    }

    /// The error for `result` of a system call; nil if the call is to be repeated later.
    private func failure(_ result: Int, operation: String) -> NetworkError? {
        let number = Int32(clamping: -result)
        if number == EAGAIN || number == EINTR { return nil }
        precondition(number != EBADF && number != EFAULT, "\(operation) on an open socket with memory of ours")
        return NetworkError(errno: number, operation: operation)
    }

    // MARK: Sending

    /// The bytes that may still be sent in this iteration.
    private var sendBudget: Int {
        get { budgetIteration == owner.iteration ? remainingBudget : fullSendBudget }
        set {
            budgetIteration = owner.iteration
            remainingBudget = newValue
        }
    }

    private var fullSendBudget: Int {
        let other = owner.lastShortSend
        let isReduced =
            other.socket != socket
            && other.at.nanoseconds > owner.now.nanoseconds - SocketTransport.reducedBudgetNanoseconds
        return isReduced ? SocketTransport.reducedSendBudgetBytes : SocketTransport.sendBudgetBytes
    }

    /// Sends until the queue is empty, the socket buffer is full or the send budget is exhausted. With `allowBatching`,
    /// the loop may batch the send with those of other connections.
    private func flush(allowBatching: Bool = true) {
        guard watch != nil, socket >= 0, !isFull else { return }
        guard !allowBatching || !owner.isBatchingSends else { return resumeLater() }
        while !queue.isEmpty, !isFull, socket >= 0, sendBudget > 0 { sendOnce() }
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
        owner.resumeInNextIteration(self)
    }

    private func sendOnce() {
        let isEnd = queue.unsentCount <= sendBudget + SocketTransport.sendSlackBytes
        switch queue.next(limit: isEnd ? queue.unsentCount : sendBudget, into: owner.gatherScratch) {
        case .nothing: break
        case .gathered:
            let count = owner.gatherScratch.byteCount
            let hasMore = queue.unsentCount > count
            // Safety: the queue holds the slices until `advance`.
            let sent = unsafe owner.calls.send(socket, chunks: owner.gatherScratch.buffer, more: hasMore)
            handleSendResult(sent, of: count, operation: "sendmsg")
        case .file(let region):
            guard let file = region.source as? RealFile else {
                preconditionFailure("a region of a file that another file system opened")
            }
            let sent = owner.calls.sendFile(
                socket, from: file.descriptor.raw, at: region.position, count: region.count)
            if sent == 0 { return end(.failed(NetworkError(.shortFile, operation: "sendfile"))) }
            handleSendResult(sent, of: region.count, operation: "sendfile")
        }
    }

    private func handleSendResult(_ result: Int, of count: Int, operation: String) {
        if result >= 0 {
            sendBudget -= result
            queue.advance(result)
        } else if result == -Int(EAGAIN) {
            isFull = true
        } else if let error = failure(result, operation: operation) {
            end(.failed(error))
        }
    }

    // MARK: Closing

    private func end(_ reason: CloseReason) {
        guard socket >= 0 else { return }
        if isDraining, reason == .closedHere { martlet_end_sending(socket) }
        if let watch { owner.unwatch(watch) }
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
