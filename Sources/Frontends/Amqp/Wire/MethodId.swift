// The class and method numbers of AMQP 0-9-1 methods.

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
    static let channelOpenOk = MethodId(classId: 20, methodId: 11)
    static let channelClose = MethodId(classId: 20, methodId: 40)
    static let channelCloseOk = MethodId(classId: 20, methodId: 41)
    static let exchangeUnbind = MethodId(classId: 40, methodId: 40)
    static let basicQos = MethodId(classId: 60, methodId: 10)
    static let basicQosOk = MethodId(classId: 60, methodId: 11)
    static let basicCancel = MethodId(classId: 60, methodId: 30)
    static let basicPublish = MethodId(classId: 60, methodId: 40)
    static let basicReturn = MethodId(classId: 60, methodId: 50)
    static let basicDeliver = MethodId(classId: 60, methodId: 60)
    static let basicGetOk = MethodId(classId: 60, methodId: 71)
    static let basicGetEmpty = MethodId(classId: 60, methodId: 72)
    static let basicAck = MethodId(classId: 60, methodId: 80)
    static let basicNack = MethodId(classId: 60, methodId: 120)
    static let txCommit = MethodId(classId: 90, methodId: 20)
}
