// The record detail page. A POST redrives a dead letter: it produces a copy to the source topic and marks the dead
// letter as redriven.

import Basics
import Bytes
import ClientCore
import Environment
import Reactor
import Records
import Schemas

enum RecordPage {
    /// The time budget for finding the previous record.
    private static let searchTimeBudget: Duration = .milliseconds(300)

    private static let deletionCauses = """
        Retention, compaction or a queue deleted it, or the offset belongs to a transaction marker or a delayed record.
        """

    static func url(_ partition: TopicPartition, offset: Offset) -> Html {
        "record?name=\(query: partition.topic)&amp;partition=\(partition.partition)&amp;offset=\(offset.rawValue)"
    }

    static func link(_ partition: TopicPartition, offset: Offset, names: QueueNames) -> Html {
        "<a href=\"\(url(partition, offset: offset))\">\(names.text(partition)) offset \(offset.rawValue)</a>"
    }

    static func show(_ request: PageRequest) throws -> PageResponse {
        let topic = try request.userSession.topic(request.query["name"])
        guard let number = Int32(request.query["partition"]), let offset = Int64(request.query["offset"]) else {
            throw PageError("The URL is missing the partition or the offset.", status: 404)
        }
        let partition = TopicPartition(topic.name, number)
        guard let found = try request.userSession.record(at: Offset(offset), of: partition) else {
            return try deletedRecord(Offset(offset), of: partition, request: request)
        }
        let record = found.record
        let parsed = DeadLetter(record, in: partition)
        let origin = parsed.topic == nil || parsed.topic == topic.name ? nil : parsed
        var originals = OriginalReader(request.userSession)
        let original = try origin.flatMap { $0.hasContent ? nil : try originals.original(of: $0) }
        if request.query.has("file") {
            let value = original?.value ?? record.value ?? .empty
            let name = "\(topic.name)-\(number)-\(offset).\(RecordText.fileExtension(value))"
            return .file(name: name, type: "application/octet-stream", value)
        }
        let names = QueueNames([topic.name, origin?.topic ?? ""], userSession: request.userSession)
        if let form = request.form {
            return try redrive(origin, form: form, userSession: request.userSession, names: names)
        }
        let decoder = PageDecoder(request)
        func field(_ part: RecordPart) -> RecordField {
            original.map { decoder.field(part, of: $0, sourceTopic: parsed.topic) }
                ?? decoder.field(part, of: record, in: partition)
        }
        let key = field(.key)
        let value = field(.value)
        let body: Html = """
            \(Layout.breadcrumbs(("Topics", "topics"), (names.text(topic.name), "topic?name=\(Query.encoded(topic.name))")))
            <div class="title"><h1>Record \(offset)</h1>\(try neighborLinks(record.offset, partition: partition, userSession: request.userSession))</div>
            \(try origin.map { try deadLetter($0, original: original, userSession: request.userSession, names: names) } ?? .none)
            \(Layout.definitionList([
                ("Time", DisplayFormat.time(record.timestamp)), ("Partition", "\(number)"), ("Offset", "\(offset)"),
                ("Value size", "\(DisplayFormat.bytes(found.valueSize))"),
            ]))
            <h2>Key</h2>\(key.block)
            <h2>Value</h2>\(value.block)\(registryHint(value, userSession: request.userSession))
            <p class="actions"><a class="button quiet" href="?\(request.query.with(("file", "1")).text)">Download value</a>
            \(formatLink(isDecoded: !key.showsStoredBytes || !value.showsStoredBytes, query: request.query))</p>
            <h2>Headers</h2>\(table("Headers", of: record.displayedHeaders))
            \(amqpProperties(record))
            \(Layout.commands(["martlet", "consume", topic.name, "-p", "\(number)", "--offset", "\(offset)", "-n", "1", "-o", "json"]))
            """
        return .page(Page(title: "Record \(offset) of \(names.text(partition))", section: .topics, body: body))
    }

    /// A link can outlive its record: retention, compaction or a queue may delete it at any time.
    private static func deletedRecord(_ offset: Offset, of partition: TopicPartition, request: PageRequest) throws
        -> PageResponse
    {
        let end = try request.userSession.bounds(of: [partition])[partition]?.end ?? .zero
        guard offset >= .zero, offset < end, request.form == nil, !request.query.has("file") else {
            throw PageError(
                "There is no record at offset \(offset.rawValue) of \(partition). It was deleted or never existed.",
                status: 404)
        }
        let names = QueueNames([partition.topic], userSession: request.userSession)
        let body: Html = """
            \(Layout.breadcrumbs(("Topics", "topics"), (names.text(partition.topic), "topic?name=\(Query.encoded(partition.topic))")))
            <h1>Record \(offset.rawValue)</h1>
            \(Layout.note(.note, content: "<strong>There is no record at offset \(offset.rawValue) of \(names.text(partition)).</strong> \(deletionCauses)"))
            """
        return .page(Page(title: "Record \(offset.rawValue) of \(names.text(partition))", section: .topics, body: body))
    }

    /// Switches between the decoded key and value and their stored bytes.
    private static func formatLink(isDecoded: Bool, query: Query) -> Html {
        guard isDecoded || query["format"] == "raw" else { return .none }
        let other = query.with(("format", isDecoded ? "raw" : ""))
        return "<a class=\"button quiet\" href=\"?\(other.text)\">\(isDecoded ? "Show stored bytes" : "Decode")</a>"
    }

    private static func registryHint(_ value: RecordField, userSession: UserSession) -> Html {
        guard userSession.registry == nil, value.bytes.map(PageDecoder.hasSchemaPrefix) == true else { return .none }
        return """
            <p class="hint">If this value is Avro, Protobuf or JSON Schema, set \
            <code class="name">martlet.console.schema.registry.url</code> to decode it.</p>
            """
    }

    /// Links to the adjacent records, skipping transaction markers and compaction gaps.
    private static func neighborLinks(_ offset: Offset, partition: TopicPartition, userSession: UserSession) throws
        -> Html
    {
        func link(_ found: FoundRecord?, _ text: String) -> Html {
            found.map {
                "<a class=\"button quiet\" href=\"\(url(partition, offset: $0.record.offset))\">\(text)</a> "
            } ?? .none
        }
        let clock = SystemClock()
        let deadline = clock.now + searchTimeBudget
        let older = try userSession.lastRecord(of: partition, below: offset) { clock.now >= deadline }
        return
            "<span>\(link(older, "Older"))\(link(try userSession.firstRecord(of: partition, from: offset + 1), "Newer"))</span>"
    }

    private static func table(_ caption: String, of headers: [RecordHeader]) -> Html {
        var table = Table(caption, columns: [.text("Name"), .text("Value")])
        table.emptyMessage = "This record has no headers."
        table.rows = headers.map { ["\($0.key)", RecordText.preview($0.value, totalBytes: $0.value?.count ?? 0)] }
        return table.html
    }

    private static func amqpProperties(_ record: Record) -> Html {
        guard let envelope = AmqpEnvelope(headers: record.headers) else { return .none }
        let exchange = RecordHeader(key: "exchange", value: ByteSlice(envelope.exchange.utf8))
        return "<h2>AMQP properties</h2>\(table("AMQP properties", of: [exchange] + envelope.basicProperties))"
    }

    // MARK: Dead letters

    /// `original` is the source record, if the dead letter contains only a reference to it.
    private static func deadLetter(
        _ deadLetter: DeadLetter, original: OriginalRecord?, userSession: UserSession, names: QueueNames
    ) throws
        -> Html
    {
        let source = deadLetter.topic ?? ""
        let deadLetterTopic = try? DeadLetterTopic(deadLetter.partition.topic, client: userSession)
        let isRedriven =
            deadLetterTopic?.partitions.first { $0.partition == deadLetter.partition }?.isRedriven(
                deadLetter.record.offset) ?? false
        let sourceLink =
            SourceLinks([deadLetter], names: names, userSession: userSession).html(deadLetter) ?? names.link(source)
        let content: Html =
            deadLetter.hasContent
            ? .none
            : original == nil
                ? " The original record no longer exists." : " The key and value below are from the original record."
        let title = "Redrive to \(names.text(source))\(isRedriven ? " again" : "")"
        let button = ActionButton(title: title, action: isRedriven ? "again" : "back", style: isRedriven ? "quiet" : "")
        let hint =
            isRedriven
            ? "Redriving this record again may cause it to be processed twice."
            : "A copy is appended to the source topic. This record stays here and is marked as redriven."
        let heading = isRedriven ? "This dead letter has been redriven." : "This is a dead letter."
        return """
            <section class="box \(isRedriven ? "good" : "note")">
            <p><strong>\(heading)</strong> Source: \(sourceLink).\(content)</p>
            \(deadLetter.explanation.map { "<p>Reason: \($0)</p>" as Html } ?? .none)
            <div class="actions">\(button.html(for: userSession))
            <a class="button quiet" href="dead-letters?name=\(query: deadLetter.partition.topic)">All dead letters</a></div>
            <p class="hint">\(hint)</p>
            </section>
            """
    }

    private static func redrive(_ deadLetter: DeadLetter?, form: Query, userSession: UserSession, names: QueueNames)
        throws -> PageResponse
    {
        guard let deadLetter, let topic = deadLetter.topic else {
            throw PageError("This record’s headers do not identify a source topic.")
        }
        let deadLetterTopic = deadLetter.partition.topic
        var redriveRun = RedriveRun(try DeadLetterTopic(deadLetterTopic, client: userSession), client: userSession)
        let note: Html
        do {
            if let delivery = try redriveRun.redrive(deadLetter, force: form["action"] == "again") {
                let url = RecordPage.url(
                    TopicPartition(delivery.topic, delivery.partition), offset: delivery.offset)
                note = Layout.note(
                    .good, content: "<a href=\"\(url)\">The record was appended to \(names.text(topic))</a>.")
            } else {
                note = Layout.note(.note, content: "This dead letter has already been redriven. Nothing was written.")
            }
        } catch let problem as RedriveRun.Problem {
            throw PageError("\(DeadLetterPages.text(problem)) Nothing was written.")
        }
        let body: Html = """
            \(Layout.breadcrumbs(("Topics", "topics"), (names.text(deadLetterTopic), "topic?name=\(Query.encoded(deadLetterTopic))")))
            <h1>Redrive</h1>
            \(note)
            <p><a class="button" href="dead-letters?name=\(query: deadLetterTopic)">Back to dead letters</a></p>
            """
        return .page(Page(title: "Redrive", section: .topics, body: body))
    }
}
