// A JMS connection that behaves like ActiveMQ's `failover:` transport. When its socket closes, it connects to any
// broker, restores its consumers and its open transaction, and repeats the requests that had no response. Errors in
// restoring reach no application, so a broker that refuses a restored consumer leaves it without messages.

import Basics
import Bytes
import Environment
import OpenWire

final class FailoverConnection {
    typealias Completion = (JavaException?) -> Void

    private struct Request {
        let command: OpenWireCommand
        let onRepeat: () -> Void
        let completion: Completion
    }

    static let inDoubtMessage = "the commit is in doubt after a failover"

    let name: String
    var onDispatch: (MessageDispatch) -> Void = { _ in }
    var onInterruption: () -> Void = {}
    /// Restored after each reconnection.
    var consumer: ConsumerInfo?
    private(set) var isConnected = false
    private let cluster: QueueCluster
    private let loop: VirtualLoop
    private var login = ConnectionInfo()
    private var link: OpenWireLink?
    private var lastCommandId: Int32 = 0
    private var requests: [Request] = []
    /// The beginning and the sends of the open transaction.
    private var transactionLog: [OpenWireCommand.Body] = []

    init(_ name: String, clientId: String? = nil, to cluster: QueueCluster) {
        self.name = "ID:\(name)"
        self.cluster = cluster
        loop = VirtualLoop(index: 0, simulator: cluster.simulator, lifetime: ProcessLifetime(name))
        login.connection.name = self.name
        login.clientId = clientId ?? self.name
        login.isFaultTolerant = true
        after(0, action: connect)
    }

    var simulator: Simulator { cluster.simulator }

    /// Runs `action` in the connection's loop after `delay` nanoseconds.
    func after(_ delay: Int64, action: @escaping () -> Void) { loop.enter(after: delay, action: action) }

    /// Closes the socket, as a proxy or a network failure would.
    func interrupt() { link?.end() }

    // MARK: Sending

    /// Sends a command without a response. It is dropped during an interruption.
    func send(_ body: OpenWireCommand.Body) {
        if isConnected { link?.send(makeCommand(body, needsResponse: false)) }
    }

    /// `onRepeat` runs if a broker may have handled the command without its response arriving.
    func request(_ body: OpenWireCommand.Body, onRepeat: @escaping () -> Void = {}, completion: @escaping Completion) {
        let command = makeCommand(body, needsResponse: true)
        requests.append(Request(command: command, onRepeat: onRepeat, completion: completion))
        if isConnected { link?.send(command) }
    }

    func sendInTransaction(_ body: OpenWireCommand.Body) {
        transactionLog.append(body)
        send(body)
    }

    /// A commit that is interrupted fails, although it may have taken effect.
    func endTransaction(_ step: TransactionInfo, completion: @escaping Completion) {
        transactionLog = []
        request(.transaction(step), completion: completion)
    }

    private func makeCommand(_ body: OpenWireCommand.Body, needsResponse: Bool) -> OpenWireCommand {
        lastCommandId += 1
        return OpenWireCommand(body, id: lastCommandId, needsResponse: needsResponse)
    }

    // MARK: Connecting

    private func connect() {
        let broker = cluster.brokers[simulator.number(in: 0...2)]
        link = OpenWireLink(to: broker, on: loop, onCommand: handle, onEnd: reconnect)
    }

    private func reconnect() {
        link = nil
        after(100_000_000 + simulator.delay(upTo: 500_000), action: connect)
        guard exchange(&isConnected, with: false) else { return }
        simulator.addTrace("\(name) is interrupted")
        login.isReconnect = true
        onInterruption()
        for request in requests { request.onRepeat() }
    }

    private func restore() {
        isConnected = true
        link?.send(makeCommand(.connection(login), needsResponse: true))
        if let consumer { link?.send(makeCommand(.consumer(consumer), needsResponse: true)) }
        for body in transactionLog { send(body) }
        for request in requests {
            if case .transaction(let step) = request.command.body, step.step == TransactionInfo.commit {
                let message = FailoverConnection.inDoubtMessage
                complete(request.command.id, with: .init("javax.jms.TransactionRolledBackException", message: message))
            } else {
                link?.send(request.command)
            }
        }
    }

    // MARK: Receiving

    private func handle(_ body: OpenWireCommand.Body) {
        switch body {
        case .wireFormat: restore()
        case .dispatch(let dispatch): if dispatch.consumer == consumer?.consumer { onDispatch(dispatch) }
        case .response(let response): complete(response.commandId, with: nil)
        case .exceptionResponse(let response): complete(response.commandId, with: response.exception)
        case .connectionError(let error): simulator.addTrace("\(name) is told: \(error.exception?.message ?? "")")
        default: break
        }
    }

    private func complete(_ id: Int32, with exception: JavaException?) {
        if let exception { simulator.addTrace("\(name) is refused: \(exception.message)") }
        guard let index = requests.firstIndex(where: { $0.command.id == id }) else { return }
        requests.remove(at: index).completion(exception)
    }
}
