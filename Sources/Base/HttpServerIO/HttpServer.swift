// An HTTP server built on libevent's evhttp. It has its own thread (see `HttpLoop`), so slow clients and large pages do
// not delay the broker's event loops.

import Basics
package import Environment
import Reactor
import Synchronization

/// An HTTP server. Any thread may call.
package final class HttpServer: Confinement {
    /// Handles a request on the server's thread. It responds by `HttpExchange.respond`, at once or later.
    package typealias Handler = @Sendable (HttpExchange) -> Void

    /// The address, with the port that the system chose if 0 was given.
    package let address: SocketAddress
    private let mailbox: Mailbox
    private let thread = Mutex<Thread?>(nil)
    /// The id of the server's thread; 0 while it does not run.
    private let threadIdentity = Atomic<UInt>(0)

    /// Listens at `address` and begins to serve.
    package init(
        _ address: SocketAddress, limits: HttpLimits = HttpLimits(), handler: @escaping Handler
    ) throws(NetworkError) {
        // The mailbox comes first: if the system has no descriptor for it, no socket stays open.
        mailbox = try Mailbox()
        let socket = try SocketNetwork.listeningSocket(at: address)
        self.address = SocketAddress(host: address.host, port: socket.port)
        let starting = Handover(try HttpLoop(socket.descriptor, limits: limits, mailbox: mailbox, handler: handler))
        thread.withLock { thread in
            thread = Thread(name: "http", stackSize: 512 << 10) { [self] in
                threadIdentity.store(Thread.currentIdentity, ordering: .relaxed)
                starting.take().run(for: self)
                threadIdentity.store(0, ordering: .relaxed)
            }
        }
    }

    package var isInside: Bool { threadIdentity.load(ordering: .relaxed) == Thread.currentIdentity }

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
