// Generates initializers that build a response element from its request element, with one error code throughout.

import ProtocolSchema

struct ErrorResponseEmitter {
    /// Identifying fields copied from request to response, in addition to those with the same `is` entity type.
    private static let keys = ["TopicId", "Index", "Partition", "PartitionIndex"]

    let request: Message
    let response: Message

    func emit(_ text: inout SwiftText) {
        var done: Set<String> = []
        for field in ([response.root] + response.structs).flatMap(\.fields) {
            guard let requestType = field.answers, let result = field.type.structName.flatMap(response.structure),
                done.insert(result.name).inserted
            else { continue }
            let type = requestType.structName.map { "\(request.name).\($0)" } ?? requestType.swiftType
            text.line("")
            text.block("extension \(response.name).\(result.name)") { text in
                text.line(
                    "/// The result for `asked` in which all has the error `code`, and the text of that if it `isExplained`."
                )
                text.block("package init(refusing asked: \(type), _ code: ErrorCode, isExplained: Bool = false)") {
                    text in
                    text.line("self.init()")
                    for field in result.fields {
                        if let value = value(of: field, in: result, requestType) {
                            text.line("self.\(field.swiftName) = \(value)")
                        }
                    }
                }
            }
        }
    }

    /// Nil for a field that keeps its default.
    private func value(of field: Field, in result: Structure, _ requestType: FieldType) -> String? {
        if let value = field.refusedValue { return value }
        if field.name == result.fields.first(where: { $0.type == .primitive(.error) })?.name { return "code" }
        if field.name == "ErrorMessage" { return "isExplained ? code.message : \(field.swiftDefault)" }
        guard let source = requestType.structName.flatMap(request.structure) else {
            let key = result.fields.first { $0.type == requestType && $0.name != "ErrorMessage" }
            return key?.name == field.name ? "asked" : nil
        }
        if let inner = field.answers, let name = field.type.structName {
            // The fallback name does not exist, so a schema mistake fails the build.
            let list = source.fields.first { $0.type == .array(inner) }?.swiftName ?? "listOf\(inner)"
            return "asked.\(list).map { \(response.name).\(name)(refusing: $0, code, isExplained: isExplained) }"
        }
        let same = source.fields.first { other in
            let isKey = other.name == field.name && ErrorResponseEmitter.keys.contains(field.name)
            return other.type == field.type && (isKey || (field.entity != nil && other.entity == field.entity))
        }
        return same.map { "asked.\($0.swiftName)" }
    }
}
