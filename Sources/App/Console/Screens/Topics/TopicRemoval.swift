// The forms that delete a topic, or all of its records.

import Basics
import ClientCore

enum TopicRemoval {
    static func delete(_ request: PageRequest) throws -> PageResponse {
        try show(
            request, button: "Delete \(request.query["name"])",
            warning: { "This immediately and permanently deletes the topic, including \($0)." }
        ) {
            topic, userSession in
            let outcomes: [Admin.Outcome] = try userSession.perform { $0.deleteTopics([topic.name], completion: $1) }
            if let error = outcomes.first?.error { throw error }
            return .redirect("topics")
        }
    }

    static func empty(_ request: PageRequest) throws -> PageResponse {
        try show(
            request, button: "Delete all records",
            warning: { "This immediately and permanently deletes \($0). The topic and its settings are kept." }
        ) {
            topic, userSession in
            // -1 means up to the high watermark.
            let all = topic.partitions.map { (TopicPartition(topic.name, $0.partition), Offset(-1)) }
            let outcomes: [OffsetLookupResult] = try userSession.perform { $0.deleteRecords(all, completion: $1) }
            if let error = outcomes.lazy.compactMap(\.error).first { throw error }
            return .redirect("topic?name=\(Query.encoded(topic.name))")
        }
    }

    /// Requires the user to type the topic name as confirmation before running `remove`.
    private static func show(
        _ request: PageRequest, button: String, warning: (String) -> String,
        remove: (TopicInfo, UserSession) throws -> PageResponse
    ) throws -> PageResponse {
        let topic = try request.userSession.topic(request.query["name"])
        var problem: PageError?
        if let form = request.form {
            if form["topic"] == topic.name { return try remove(topic, request.userSession) }
            problem = PageError("The name does not match this topic. Nothing was deleted.", at: "topic")
        }
        return try TopicPageHeader.page(topic, tab: nil, request: request) {
            let count = TopicPageStatistics.all([topic], userSession: request.userSession)[topic.name]?.records
            let records = count.map { DisplayFormat.count($0, singular: "record") } ?? "all records"
            return """
                \(Layout.note(.warning, content: "\(warning(records))"))
                <form method="post" class="stacked">\(Layout.csrfField(request.userSession))
                \(FormField(title: "Type the topic name to confirm", name: "topic", attributes: " required", problem: problem).html)
                <button class="danger">\(button)</button>
                </form>
                """
        }
    }
}
