// Collects the commands of one socket read. Consecutive publishes with the same method frame become one run, and so do
// acknowledgements of consecutive delivery tags. A run never waits for more input.

import Basics
package import QueueEngine

package struct CommandList {
    /// The memory charged for a command other than a publish, in addition to its frame.
    private static let commandOverheadBytes = 128
    /// A run of publishes ends at this size, because flow control can stop a publisher only between runs.
    private static let maxPublishBytes = 32 << 10
    private static let maxAcknowledgements = 1000

    private struct AcknowledgementRun {
        let channel: UInt16
        let ticket: ReplyTicket
        let disposition: Disposition
        let firstTag: UInt64
        var count = 1
    }

    private var commands: [Command] = []
    /// At most one of the two runs is open. It follows `commands`.
    private var publishRun: (channel: UInt16, method: PublishMethod)?
    private var acknowledgementRun: AcknowledgementRun?
    private var messages: [Message] = []
    private var runBytes = 0

    package init() {}

    package mutating func add(_ method: ClientMethod, on channel: UInt16, frameBytes: Int) {
        let operation = method.operation(on: channel)
        guard case .acknowledge(let acknowledgement) = operation, case .run(let tag, _) = acknowledgement.tags else {
            return add(operation, on: channel, ticket: method.ticket, frameBytes: frameBytes)
        }
        if let run = acknowledgementRun, run.channel == channel, run.ticket == method.ticket,
            run.disposition == acknowledgement.disposition, tag == run.firstTag &+ UInt64(run.count),
            run.count < CommandList.maxAcknowledgements
        {
            acknowledgementRun?.count += 1
            return
        }
        endRun()
        acknowledgementRun = AcknowledgementRun(
            channel: channel, ticket: method.ticket, disposition: acknowledgement.disposition, firstTag: tag)
        runBytes = CommandList.commandOverheadBytes + frameBytes
    }

    mutating func add(_ operation: QueueOperation, on channel: UInt16, ticket: ReplyTicket, frameBytes: Int) {
        endRun()
        commands.append(
            Command(operation, on: channel, ticket: ticket, byteCount: CommandList.commandOverheadBytes + frameBytes))
    }

    mutating func add(_ message: Message, by method: PublishMethod, on channel: UInt16) {
        let byteCount = message.pendingBytes
        if publishRun?.method !== method || publishRun?.channel != channel
            || runBytes + byteCount > CommandList.maxPublishBytes
        {
            endRun()
            publishRun = (channel, method)
        }
        messages.append(message)
        runBytes += byteCount
    }

    package mutating func take() -> [Command] {
        endRun()
        return exchange(&commands, with: [])
    }

    private mutating func endRun() {
        let byteCount = exchange(&runBytes, with: 0)
        if let (channel, method) = publishRun.take() {
            let operation = QueueOperation.publish(method.publication, exchange(&messages, with: [])[...])
            commands.append(Command(operation, on: channel, ticket: PublishMethod.ticket, byteCount: byteCount))
        } else if let run = acknowledgementRun.take() {
            let acknowledgement = Acknowledgement(.run(first: run.firstTag, count: run.count), as: run.disposition)
            commands.append(
                Command(.acknowledge(acknowledgement), on: run.channel, ticket: run.ticket, byteCount: byteCount))
        }
    }
}
