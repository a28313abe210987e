// Direct reply-to addresses. An address names the broker and the event loop of its channel:
//
//     amq.rabbitmq.reply-to.BROKER.LOOP.RANDOM

import AmqpEncoding
import Basics

extension LoopEngine {
    func makeReplyAddress() -> ShortString { makeName("\(SessionChannel.replyPrefix)\(nodeId).\(loopIndex).") }

    func replyChannel(at address: ShortString, in host: ShortString) -> SessionChannel? {
        replyChannels[address].flatMap { $0.client.options.virtualHost == host ? $0 : nil }
    }

    /// Nil if the broker is unknown or fenced.
    func broker(ofReplyAddress address: ShortString) -> NodeId? {
        address.number(at: 3).map { NodeId($0) }.flatMap { peers.canSend($0) ? $0 : nil }
    }

    func loopIndex(ofReplyAddress address: ShortString) -> Int {
        loopIndex(ofSerial: Int64(address.number(at: 4) ?? 0))
    }
}

extension ShortString {
    /// Parses one of the dot-separated words.
    fileprivate func number(at index: Int) -> Int32? {
        description.split(separator: ".").dropFirst(index).first.flatMap { Int32($0) }
    }
}
