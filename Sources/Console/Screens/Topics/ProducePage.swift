// The form that writes a record.

import Basics
import Bytes
import Client
import Records

enum ProducePage {
    static func show(_ visit: Visit) throws -> Reply {
        let topic = try visit.person.topic(visit.query["name"])
        var note = Html.none
        if let form = visit.form {
            do {
                let delivery = try visit.person.send(try record(form), to: topic.name)
                let address = RecordPage.address(TopicPartition(delivery.topic, delivery.partition), delivery.offset)
                note = Layout.note(
                    .good,
                    "Written: <a href=\"\(address)\">offset \(delivery.offset.rawValue) of partition \(delivery.partition)</a>.")
            } catch let problem as Problem {
                note = Layout.note(.bad, "\(problem.text)")
            } catch let error as ClientError {
                note = Layout.note(.bad, "\(String(describing: error))")
            }
        }
        let form = visit.form ?? Query()
        let body: Html = """
            \(note)
            <form method="post" class="stacked">\(Layout.token(visit.person))
            \(Field(title: "Key", name: "key", value: form.exact("key"), example: "none").html)
            \(Field.lines("Value", "value", form.exact("value"), rows: 6))
            \(Field.lines("Headers, one NAME=VALUE in a line", "headers", form.exact("headers"), rows: 2))
            \(Field(title: "Partition", name: "partition", value: form["partition"], example: "by the key").html)
            \(Field.box("Without a value: compaction deletes the key", "null", isChecked: form.has("null")))
            <button>Write the record</button>
            </form>
            """
        return try TopicHead.page(topic, .produce, visit) { body }
    }

    private static func record(_ form: Query) throws -> ProducerRecord {
        var partition: Int32?
        if !form["partition"].isEmpty {
            guard let number = Int32(form["partition"]) else {
                throw Problem("“\(form["partition"])” is no partition. Nothing was written.")
            }
            partition = number
        }
        let headers = try form.exact("headers").split(whereSeparator: \.isNewline).map { line in
            guard let equals = line.firstIndex(of: "=") else {
                throw Problem("“\(line)” is no header: write NAME=VALUE. Nothing was written.")
            }
            return RecordHeader(key: String(line[..<equals]), value: ByteSlice(line[line.index(after: equals)...].utf8))
        }
        // Browsers send lines with a carriage return.
        let value = form.exact("value").replacing("\r\n", with: "\n")
        let key = form.exact("key")
        return ProducerRecord(
            partition: partition, key: key.isEmpty ? nil : ByteSlice(key.utf8),
            value: form.has("null") ? nil : ByteSlice(value.utf8),
            headers: headers)
    }
}
