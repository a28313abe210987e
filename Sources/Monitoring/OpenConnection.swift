// An open connection of a client or another node, as the console and `martlet` show it.

package import Basics
package import Environment

package struct OpenConnection: Sendable {
    /// Differs from all others since the start of the node.
    package var number: UInt64
    /// What the client has said of itself; nil if nothing.
    package var software: ClientSoftware?
    package var principal: Principal
    package var address: SocketAddress
    package var listener: String
    package var age: Duration
    /// Time since the last request or response.
    package var silence: Duration
    /// Time for which a quota still makes the client wait; nil if none does.
    package var throttled: Duration?
    /// Bytes a second in the last seconds.
    package var rates: (received: Int, sent: Int)

    package init(
        number: UInt64, software: ClientSoftware?, principal: Principal, address: SocketAddress, listener: String, age: Duration,
        silence: Duration, throttled: Duration?, rates: (received: Int, sent: Int)
    ) {
        self.number = number
        self.software = software
        self.principal = principal
        self.address = address
        self.listener = listener
        self.age = age
        self.silence = silence
        self.throttled = throttled
        self.rates = rates
    }
}
