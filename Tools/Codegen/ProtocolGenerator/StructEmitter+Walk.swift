// Generates the single `walk` method of infrequently used structs. It passes each field to a visitor that decodes,
// encodes, sizes, dumps or compares it.

import ProtocolSchema

extension StructEmitter {
    /// Frequent client messages, and records read in bulk at startup. They get specialized methods without protocol
    /// dispatch.
    private static let frequent: Set<String> = [
        "ProduceRequest", "ProduceResponse", "FetchRequest", "FetchResponse", "ListOffsetsRequest",
        "ListOffsetsResponse",
        "MetadataRequest", "MetadataResponse", "OffsetCommitRequest", "OffsetCommitResponse", "OffsetFetchRequest",
        "OffsetFetchResponse", "FindCoordinatorRequest", "FindCoordinatorResponse", "JoinGroupRequest",
        "JoinGroupResponse", "SyncGroupRequest", "SyncGroupResponse", "HeartbeatRequest", "HeartbeatResponse",
        "ConsumerGroupHeartbeatRequest",
        "ConsumerGroupHeartbeatResponse", "ApiVersionsRequest", "ApiVersionsResponse", "RequestHeader",
        "ResponseHeader", "TopicRecord", "PartitionRecord", "PartitionChangeRecord", "ConfigRecord", "OffsetCommitKey",
        "OffsetCommitValue", "GroupMetadataKey", "GroupMetadataValue",
    ]

    /// Whether the struct gets only `walk`. The few structs with tagged fields (ordered by tag) or record batches
    /// (spliced) also need specialized methods.
    var isWalked: Bool {
        !StructEmitter.frequent.contains(message.name)
            && structure.fields.allSatisfy { $0.tag == nil && !$0.inflexible && $0.type != .primitive(.records) }
    }

    func emitWalk(_ text: inout SwiftText) {
        let head =
            "package mutating func walk(_ fields: inout some FieldVisitor & ~Copyable, _ version: Int16, all: Bool)"
        text.block(head) { text in
            declaringFlexible(&text) { text in
                var rest = structure.fields[...]
                while let first = rest.first {
                    let run = Array(rest.prefix { $0.versions == first.versions })
                    rest = rest.dropFirst(run.count)
                    if let condition = condition(first.versions) {
                        text.block("if all || \(condition)") { text in
                            for field in run { text.line(visit(field)) }
                        }
                    } else {
                        for field in run { text.line(visit(field)) }
                    }
                }
                if flexible == "flexible" {
                    text.line("if all || flexible { fields.tags(&self.unknownTags) }")
                } else if isFlexible {
                    text.line("fields.tags(&self.unknownTags)")
                }
            }
        }
    }

    /// Returns the call that passes `field` to the visitor.
    private func visit(_ field: Field) -> String {
        let null = field.nullable.map { ProtocolGenerator.condition($0, in: field.versions) ?? "true" }
        func call(_ name: String, _ arguments: String?...) -> String {
            let function = null == nil ? name : "nullable" + name.prefix(1).uppercased() + name.dropFirst()
            let all = ["&self.\(field.swiftName)"] + arguments.compactMap(\.self) + ["\"\(field.name)\""]
            return "fields.\(function)(\(all.joined(separator: ", ")))"
        }
        switch field.type {
        case .structure: return call("structure", null)
        case .array(.structure(let type)):
            return call("structures", flexible, null, "\(minimumSize(of: type, in: field.versions))")
        case .primitive, .array: return call("value", flexible, null)
        }
    }
}
