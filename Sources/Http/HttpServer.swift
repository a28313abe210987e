// An HTTP server by libevent's evhttp, on a thread of its own: neither a slow client nor a large page takes time from an event
// loop of the node. `HttpLoop` has what runs on the thread.

import Basics
import CLinux
package import Environment
import Reactor
import Synchronization

/// An HTTP server. Any thread may call.
package final class HttpServer: Confinement {
    /// Handles a request on the server's thread. It responds by `HttpExchange.respond`, at once or later.
    package typealias Handler = @Sendable (HttpExchange) -> Void

    /// The address, with the port that the system chose if 0 was given.
    package let address: SocketAddress
    private let mailbox: HttpMailbox
    private let thread = Mutex<Thread?>(nil)

    /// Listens at `address` and begins to serve.
    package init(
        _ address: SocketAddress, limits: HttpLimits = HttpLimits(), handler: @escaping Handler
    ) throws(NetworkError) {
        // The mailbox comes first: if the system has no descriptor for it, no socket stays open.
        mailbox = try HttpMailbox()
        let socket = try SocketNetwork.listeningSocket(at: address)
        self.address = SocketAddress(host: address.host, port: socket.port)
        let starting = Handover(try HttpLoop(socket.descriptor, limits, mailbox, handler))
        thread.withLock { thread in
            thread = Thread(name: "http", stackSize: 512 << 10) { [self] in
                mailbox.thread.store(Thread.currentIdentity, ordering: .relaxed)
                starting.take().run(for: self)
                mailbox.thread.store(0, ordering: .relaxed)
            }
        }
    }

    package var isInside: Bool { mailbox.thread.load(ordering: .relaxed) == Thread.currentIdentity }

    package func assertInside() { precondition(isInside, "called outside of the HTTP server's thread") }

    package func post(_ message: @escaping @Sendable () -> Void) { mailbox.post(message) }

    /// Ends the server and waits for the end of its thread. Must not be called on that thread.
    package func stop() {
        mailbox.close()
        let ended = thread.withLock { thread in
            defer { thread = nil }
            return thread
        }
        ended?.join()
    }
}

/// Messages to the server's thread.
final class HttpMailbox: Sendable {
    private let state = Mutex<(messages: [@Sendable () -> Void], isClosed: Bool)>(([], false))
    /// Readable when there are messages.
    let wake: Descriptor
    /// The id of the server's thread; 0 while it does not run.
    let thread = Atomic<UInt>(0)

    init() throws(NetworkError) {
        let descriptor = martlet_wake_create()
        guard descriptor >= 0 else { throw NetworkError(errno: -descriptor, "eventfd") }
        wake = Descriptor(descriptor)
    }

    func post(_ message: @escaping @Sendable () -> Void) {
        let isFirst = state.withLock { state in
            guard !state.isClosed else { return false }
            state.messages.append(message)
            return state.messages.count == 1
        }
        if isFirst { _ = martlet_wake(wake.raw) }
    }

    /// Drops all messages, and ends the thread.
    func close() {
        state.withLock { $0 = ([], true) }
        _ = martlet_wake(wake.raw)
    }

    /// Returns the messages; nil after `close`.
    func take() -> [@Sendable () -> Void]? {
        martlet_wake_clear(wake.raw)
        return state.withLock { state in
            defer { state.messages = [] }
            return state.isClosed ? nil : state.messages
        }
    }
}
