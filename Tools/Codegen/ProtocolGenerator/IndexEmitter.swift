// Writes the files that cover all messages: the API keys, the list of messages, and the metadata records as one enum.

import ProtocolSchema

enum IndexEmitter {
    /// The `ApiKey` or `MetadataRecord` case name: the message name without its suffix, in lower camel case.
    static func caseName(_ message: Message) -> String {
        var name = message.name
        for suffix in ["Request", "Response", "Record"] where name.hasSuffix(suffix) {
            name = String(name.dropLast(suffix.count))
            break
        }
        return name.prefix(1).lowercased() + name.dropFirst()
    }

    static func apiKeys(_ messages: [Message]) -> String {
        file { emitApiKeys(messages, &$0) }
    }

    static func metadataRecord(_ messages: [Message]) -> String {
        file { text in
            text.line("import Bytes")
            text.line("")
            emitMetadataRecord(keyed(messages, .metadata), &text)
        }
    }

    /// The tables that name every message type, which only `KafkaProtocol` can see.
    static func messageTypes(_ messages: [Message]) -> String {
        file { text in
            emitAll(messages, &text)
            text.line("")
            text.block("extension ApiKey") { text in
                emitApiTable("package var requestType: any RequestMessage.Type", messages, &text) { "\($0.name).self" }
                emitApiTable("package var responseType: any ResponseMessage.Type", messages, &text) {
                    "\($0.name.dropLast("Request".count))Response.self"
                }
            }
        }
    }

    private static func file(_ body: (inout SwiftText) -> Void) -> String {
        var text = SwiftText()
        text.line("// Generated from Protocol/ by ProtocolGenerator. Do not edit.")
        text.line("")
        body(&text)
        return text.text
    }

    /// Emits a computed property of `ApiKey` with one value for each request.
    private static func emitApiTable(
        _ head: String, _ messages: [Message], _ text: inout SwiftText, value: (Message) -> String
    ) {
        text.block(head) { text in
            text.line("switch self {")
            for (_, message) in keyed(messages, .request) { text.line("case .\(caseName(message)): \(value(message))") }
            text.line("}")
        }
    }

    /// The messages of a kind with their keys, in ascending order.
    private static func keyed(_ messages: [Message], _ kind: MessageKind) -> [(key: Int, message: Message)] {
        messages.filter { $0.kind == kind }.compactMap { message in message.key.map { ($0, message) } }
            .sorted { $0.key < $1.key }
    }

    private static func emitApiKeys(_ messages: [Message], _ text: inout SwiftText) {
        let requests = keyed(messages, .request)
        text.line("/// The kinds of request, by the number that a request header begins with.")
        text.block("package enum ApiKey: Int16, CaseIterable, Sendable, Hashable, CustomStringConvertible") { text in
            for (key, message) in requests {
                text.line("/// \(message.text)")
                text.line("case \(caseName(message)) = \(key)")
            }
            func table(_ head: String, _ value: (Message) -> String) {
                emitApiTable(head, messages, &text, value: value)
            }
            text.line("")
            text.line("/// The name in Kafka's protocol documentation, such as `Produce`.")
            table("package var description: String") { "\"\($0.name.dropLast("Request".count))\"" }
            text.line("")
            text.line("/// The versions that have a schema here.")
            table("package var versions: ClosedRange<Int16>") { "\($0.versions.lower)...\($0.versions.upper)" }
            text.line("")
            text.line("/// The first flexible version (KIP-482); `Int16.max` for never.")
            table("package var flexibleFrom: Int16") { $0.flexibleFrom.map(String.init) ?? "Int16.max" }
            text.line("")
            text.line(
                "/// The first version that is not announced unless unstable versions are switched on; nil for none.")
            table("package var unstableFrom: Int16?") { $0.unstableFrom.map(String.init) ?? "nil" }
            text.line("")
            text.line("/// The listeners that answer it.")
            table("package var listeners: ListenerKinds") { message in
                "[" + message.listeners.map { ".\($0)" }.joined(separator: ", ") + "]"
            }
        }
    }

    private static func emitAll(_ messages: [Message], _ text: inout SwiftText) {
        text.line("/// Every message of the protocol, for tests and tools that must see all of them.")
        text.block("package enum Messages") { text in
            text.line("package static let all: [any Message.Type] = [")
            for message in messages.sorted(by: { $0.name < $1.name }) { text.line("    \(message.name).self,") }
            text.line("]")
        }
    }

    private static func emitMetadataRecord(_ records: [(key: Int, message: Message)], _ text: inout SwiftText) {
        text.line("/// Any record of the cluster metadata log.")
        text.block("package enum MetadataRecord: Sendable, Equatable") { text in
            for (_, record) in records {
                text.line("/// \(record.text)")
                text.line("case \(caseName(record))(\(record.name))")
            }
            text.line("")
            text.line("/// The record itself, without its case.")
            text.block("package var message: any MetadataMessage") { text in
                text.line("switch self {")
                for (_, record) in records { text.line("case .\(caseName(record))(let record): record") }
                text.line("}")
            }
            text.line("")
            text.line(
                "/// The body of a record of type `type`; throws `unsupportedVersion` or `invalidValue` for unknown ones."
            )
            text.block("init(type: Int16, from reader: inout ByteReader, version: Int16) throws(DecodeError)") { text in
                text.line("switch type {")
                for (key, record) in records {
                    text.line(
                        "case \(key): self = .\(caseName(record))(try .init(checking: &reader, version: version))")
                }
                text.line("default: throw reader.failure(.invalidValue(\"record type \\(type)\"), \"RecordType\")")
                text.line("}")
            }
        }
    }
}
