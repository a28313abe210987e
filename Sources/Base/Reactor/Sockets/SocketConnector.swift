// An outgoing connection attempt. Tries each resolved address in order, giving it an equal share of the remaining time.
// Used only on the loop's thread.

import Basics
import CLinux
import Environment
import Synchronization

final class SocketConnector: EventSource {
    private let loop: RealLoop
    private let deadline: Instant
    private var completion: ((Result<any Transport, NetworkError>) -> Void)?
    private var candidates: [PeerAddress] = []
    private var next = 0
    private var socket: Int32 = -1
    private var watch: PollRegistration?
    private var timer: TimerToken?
    private var failure = NetworkError(.unknownHost, operation: "connect")

    init(_ loop: RealLoop, deadline: Instant, completion: @escaping (Result<any Transport, NetworkError>) -> Void) {
        self.loop = loop
        self.deadline = deadline
        self.completion = completion
    }

    /// Starts the timeout for name resolution. Each address later gets its own timer.
    func startTimer() { schedule(deadline) }

    func start(_ addresses: [PeerAddress]) {
        guard completion != nil else { return }
        candidates = addresses
        tryNext()
    }

    private func schedule(_ instant: Instant) {
        if let timer { loop.cancel(timer) }
        timer = loop.schedule(at: instant) {
            self.timer = nil
            self.timeOut()
        }
    }

    private func timeOut() {
        failure = NetworkError(.timedOut, operation: "connect")
        closeSocket()
        if loop.now >= deadline { finish(.failure(failure)) } else { tryNext() }
    }

    private func tryNext() {
        while next < candidates.count {
            let candidate = candidates[next]
            next += 1
            let descriptor = unsafe withUnsafePointer(to: candidate.raw) { unsafe martlet_connect($0) }
            guard descriptor >= 0 else {
                failure = NetworkError(errno: -descriptor, operation: "connect")
                continue
            }
            socket = descriptor
            do throws(NetworkError) {
                watch = try loop.watch(descriptor, for: .writing, source: self)
            } catch {
                failure = error
                closeSocket()
                continue
            }
            let remainingNanoseconds = (deadline - loop.now).wholeNanoseconds
            return schedule(loop.now + .nanoseconds(remainingNanoseconds / Int64(candidates.count - next + 1)))
        }
        finish(.failure(failure))
    }

    func ready(_ readiness: Readiness) {
        let error = martlet_socket_error(socket)
        guard error == 0 else {
            failure = NetworkError(errno: -error, operation: "connect")
            closeSocket()
            return tryNext()
        }
        if let watch { loop.unwatch(watch) }
        watch = nil
        let connected = socket
        socket = -1
        loop.connectionCount.add(1, ordering: .relaxed)
        finish(.success(SocketTransport(loop, socket: connected, peer: candidates[next - 1], isOutgoing: true)))
    }

    func loopDidStop() {
        closeSocket()
        finish(.failure(NetworkError(.other, operation: "connect")))
    }

    private func closeSocket() {
        guard socket >= 0 else { return }
        if let watch { loop.unwatch(watch) }
        watch = nil
        _ = martlet_close(socket)
        socket = -1
    }

    func finish(_ result: Result<any Transport, NetworkError>) {
        guard let completion else { return }
        self.completion = nil
        if let timer { loop.cancel(timer) }
        timer = nil
        completion(result)
    }
}
