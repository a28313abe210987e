// The form that produces a record to a topic.

import Basics
import Bytes
import ClientCore
import Records

enum ProducePage {
    static func show(_ request: PageRequest) throws -> PageResponse {
        let topic = try request.userSession.topic(request.query["name"])
        var note = Html.none
        if let form = request.form {
            do {
                let delivery = try request.userSession.send(try record(form), to: topic.name)
                let url = RecordPage.url(
                    TopicPartition(delivery.topic, delivery.partition), offset: delivery.offset)
                note = Layout.note(
                    .good,
                    content:
                        """
                        Produced to <a href=\"\(url)\">offset \(delivery.offset.rawValue) of partition \
                        \(delivery.partition)</a>.
                        """
                )
            } catch let problem as PageError {
                note = Layout.note(.bad, content: "\(problem.text)")
            } catch let error as ClientError {
                note = Layout.note(.bad, content: "\(String(describing: error))")
            }
        }
        let form = request.form ?? Query()
        let body: Html = """
            \(note)
            <form method="post" class="stacked">\(Layout.csrfField(request.userSession))
            \(FormField(title: "Key", name: "key", value: form.untrimmed("key"), placeholder: "none").html)
            \(FormField.textArea("Value", name: "value", value: form.untrimmed("value"), rows: 6))
            \(FormField.textArea("Headers, one NAME=VALUE per line", name: "headers", value: form.untrimmed("headers"), rows: 2))
            \(FormField(title: "Partition", name: "partition", value: form["partition"], placeholder: "chosen by key").html)
            \(FormField.checkbox("Tombstone (null value): compaction deletes the key", name: "null", isChecked: form.has("null")))
            <button>Produce record</button>
            </form>
            """
        return try TopicPageHeader.page(topic, tab: .produce, request: request) { body }
    }

    private static func record(_ form: Query) throws -> ProducerRecord {
        var partition: Int32?
        if !form["partition"].isEmpty {
            guard let number = Int32(form["partition"]) else {
                throw PageError("“\(form["partition"])” is not a valid partition number. Nothing was written.")
            }
            partition = number
        }
        let headers = try form.untrimmed("headers").split(whereSeparator: \.isNewline).map { line in
            guard let equals = line.firstIndex(of: "=") else {
                throw PageError("“\(line)” is not a valid header: expected NAME=VALUE. Nothing was written.")
            }
            return RecordHeader(key: String(line[..<equals]), value: ByteSlice(line[line.index(after: equals)...].utf8))
        }
        // Browsers submit line breaks as CRLF.
        let value = form.untrimmed("value").replacing("\r\n", with: "\n")
        let key = form.untrimmed("key")
        return ProducerRecord(
            partition: partition, key: key.isEmpty ? nil : ByteSlice(key.utf8),
            value: form.has("null") ? nil : ByteSlice(value.utf8),
            headers: headers)
    }
}
