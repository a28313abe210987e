// Requests and responses as plain values, and the limits of a server.

package import Bytes

/// The limits of a server.
package struct HttpLimits: Sendable {
    /// A request with a longer header gets status 400.
    package var headerBytesMax = 16 << 10
    /// A request with a longer body gets status 413.
    package var bodyBytesMax = 1 << 20
    /// A client has this time from its connection on to send the request. Then it gets status 408.
    package var requestTimeout = Duration.seconds(10)
    /// A client has this time to take the response. Then its connection ends.
    package var responseTimeout = Duration.seconds(60)
    /// At this number, a client that keeps the server waiting loses its connection to the next one. If the node works on the
    /// responses to all of them, others wait.
    package var connectionsMax = 64

    package init() {}
}

package struct HttpRequest: Sendable {
    package enum Method: Sendable {
        case get, head, post, put, delete, other
    }

    package var method: Method
    /// The path without the query, as the client wrote it.
    package var path: String
    /// The headers by their names in lower case. Of a header that the client sent twice, the first counts.
    package var headers: [String: String]
    /// What follows the question mark, as the client wrote it.
    package var query: String
    package var body: ByteSlice
    /// The address of the client.
    package var peer: String

    package init(
        method: Method, path: String, headers: [String: String], query: String = "", body: ByteSlice = .empty, peer: String = ""
    ) {
        self.method = method
        self.path = path
        self.headers = headers
        self.query = query
        self.body = body
        self.peer = peer
    }
}

package struct HttpResponse: Sendable {
    package var status: Int
    package var headers: [(name: String, value: String)]
    package var body: ByteSlice

    package init(status: Int, headers: [(name: String, value: String)] = [], body: ByteSlice) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    /// A text for people.
    package init(status: Int, text: String, headers: [(name: String, value: String)] = []) {
        self.init(
            status: status, headers: [("Content-Type", "text/plain; charset=utf-8")] + headers, body: ByteSlice((text + "\n").utf8))
    }
}
