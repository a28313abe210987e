// Asks brokers what only they know: their clients, the queues that they lead, their resources. Questions and reports are tables.
//
//     queues      true, or the id of one        figures of those that the broker leads
//     connections name and user, or neither     those that have them
//     channels    the same                      the channels of those connections
//     consumers   true, or the id of a queue    all, or those of that queue
//     node        true                          resources, listeners, and the sums of its clients
//     requester   vhost and name                whether a channel waits for direct replies at that address
//     close       name, user and reason         ends the connections with that name, and of that user
//
// Owner: the loop of the queues.

import Basics
import Bytes
import Environment

final class Surveys {
    /// A broker that has not answered by then is left out.
    private static let timeout = Duration.seconds(2)

    private struct Open {
        var awaited: Set<NodeId>
        var reports: [FieldTable] = []
        let timer: TimerToken
        let then: ([FieldTable]) -> Void
    }

    private unowned let host: AmqpHost
    private var open: [Int64: Open] = [:]

    init(_ host: AmqpHost) { self.host = host }

    /// Without `nodes` all brokers are asked. `then` runs later.
    func ask(_ question: FieldTable, of nodes: [NodeId]? = nil, then: @escaping ([FieldTable]) -> Void) {
        let (number, asked) = (host.nextSerial(), (nodes ?? host.mailroom.others + [host.nodeId]).filter(host.mailroom.reaches))
        let timer = host.after(asked.isEmpty ? .zero : Surveys.timeout) { [self] in finish(number) }
        open[number] = Open(awaited: Set(asked), timer: timer, then: then)
        for node in asked { host.mailroom.send(.survey(number: number, question), to: node) }
    }

    func receive(_ report: FieldTable, number: Int64, from node: NodeId) {
        guard open[number]?.awaited.remove(node) != nil else { return }
        open[number]?.reports.append(report)
        if open[number]?.awaited.isEmpty ?? false { finish(number) }
    }

    private func finish(_ number: Int64) {
        guard let survey = open.removeValue(forKey: number) else { return }
        host.loop.cancel(survey.timer)
        survey.then(survey.reports)
    }

    func close() { open = [:] }
}
