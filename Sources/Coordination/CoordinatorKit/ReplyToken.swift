// Matches coordinator replies to requests. A token accepts only one reply type, so the caller always receives the type
// that it expects.

/// Identifies a request until its reply is sent. Numbers increase in arrival order.
@usableFromInline
package struct RequestNumber: Hashable, Comparable, Sendable {
    @usableFromInline
    package var number: UInt64

    @inlinable
    package init(_ number: UInt64) { self.number = number }

    @inlinable
    package static func < (left: RequestNumber, right: RequestNumber) -> Bool { left.number < right.number }
}

/// A typed handle for responding to a request.
package struct ReplyToken<Reply: Sendable>: Hashable, Sendable {
    package let request: RequestNumber

    package init(_ request: RequestNumber) { self.request = request }
}

/// A type-erased reply, so that replies of all types can wait for a commit in one queue.
@usableFromInline
package struct AddressedReply: Sendable {
    @usableFromInline
    package let request: RequestNumber
    package let content: any Sendable

    package init<Reply>(_ token: ReplyToken<Reply>, reply: Reply) {
        request = token.request
        content = reply
    }

    /// Returns the reply with the type of the token that it was made for.
    package func value<Reply>(as type: Reply.Type = Reply.self) -> Reply {
        guard let reply = content as? Reply else { preconditionFailure("the reply type must match its token") }
        return reply
    }
}
