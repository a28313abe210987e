// An open connection of a client or another node, as the console and `martlet` show it.

package import Basics
package import Environment

package struct OpenConnection: Sendable {
    /// Unique since the node started.
    package var number: UInt64
    /// The software that the client reported, if any.
    package var software: ClientSoftware?
    package var principal: Principal
    package var address: SocketAddress
    package var listener: String
    package var age: Duration
    /// Time since the last request or response.
    package var idleTime: Duration
    /// The remaining quota throttle time, if throttled.
    package var throttled: Duration?
    /// Recent throughput in bytes per second.
    package var rates: (received: Int, sent: Int)

    package init(
        number: UInt64, software: ClientSoftware?, principal: Principal, address: SocketAddress, listener: String,
        age: Duration, idleTime: Duration, throttled: Duration?, rates: (received: Int, sent: Int)
    ) {
        self.number = number
        self.software = software
        self.principal = principal
        self.address = address
        self.listener = listener
        self.age = age
        self.idleTime = idleTime
        self.throttled = throttled
        self.rates = rates
    }
}
