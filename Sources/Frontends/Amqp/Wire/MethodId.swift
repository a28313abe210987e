// The class and method numbers of AMQP 0-9-1 methods.

import QueueEngine

package struct MethodId: Hashable, Sendable {
    let classId: UInt16
    let methodId: UInt16

    /// Sent in a close frame when no method caused the error.
    static let unspecified = MethodId(classId: 0, methodId: 0)
    static let connectionStart = MethodId(classId: 10, methodId: 10)
    static let connectionTune = MethodId(classId: 10, methodId: 30)
    static let connectionClose = MethodId(classId: 10, methodId: 50)
    static let connectionCloseOk = MethodId(classId: 10, methodId: 51)
    static let connectionBlocked = MethodId(classId: 10, methodId: 60)
    static let connectionUnblocked = MethodId(classId: 10, methodId: 61)
    static let channelOpen = MethodId(classId: 20, methodId: 10)
    static let channelFlow = MethodId(classId: 20, methodId: 20)
    static let channelClose = MethodId(classId: 20, methodId: 40)
    static let accessRequest = MethodId(classId: 30, methodId: 10)
    static let exchangeUnbind = MethodId(classId: 40, methodId: 40)
    static let basicCancel = MethodId(classId: 60, methodId: 30)
    static let basicPublish = MethodId(classId: 60, methodId: 40)
    static let basicReturn = MethodId(classId: 60, methodId: 50)
    static let basicDeliver = MethodId(classId: 60, methodId: 60)
    static let basicGetEmpty = MethodId(classId: 60, methodId: 72)
    static let basicAck = MethodId(classId: 60, methodId: 80)
    static let basicNack = MethodId(classId: 60, methodId: 120)

    /// The ID of the response method: the next number, except that exchange.unbind-ok is 51.
    var response: MethodId { MethodId(classId: classId, methodId: self == .exchangeUnbind ? 51 : methodId + 1) }

    /// The engine returns the ticket with the method's response or error.
    func ticket(wantsResponse: Bool) -> ReplyTicket {
        ReplyTicket(tag: UInt32(clamping: classId) << 16 | UInt32(clamping: methodId), wantsResponse: wantsResponse)
    }
}

extension MethodId {
    init(_ ticket: ReplyTicket) {
        self.init(
            classId: UInt16(truncatingIfNeeded: ticket.tag >> 16), methodId: UInt16(truncatingIfNeeded: ticket.tag))
    }
}
