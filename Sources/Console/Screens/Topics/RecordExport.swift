// What a search finds as a file: a JSON object in each line, as `martlet consume -o json` prints it, newest first.

import Basics
import Bytes
import Client
import Reactor

enum RecordExport {
    private static let countMax = 10_000
    private static let bytesMax = 16 << 20
    private static let time: Duration = .seconds(10)

    /// The last line of a file that lacks some of the results says so.
    static func file(_ query: RecordQuery, _ person: Person) throws -> Reply {
        var search = try query.search(person, partMax: .max)
        let clock = SystemClock()
        let end = clock.now + time
        var (text, count) = ([UInt8](), 0)
        while search.remaining > 0, count < countMax, text.count < bytesMax, clock.now < end {
            let found = try search.advance(limit: min(RecordQuery.pageSize, countMax - count), isOver: { clock.now >= end }) {
                blocks in
                try TopicRecords.fetch(query.filter, blocks, person)
            }
            for item in found { text += RecordJson.line(item.record, of: item.partition) }
            count += found.count
        }
        if search.remaining > 0 {
            text += "{\"incomplete\":\"\(search.remaining) older records were not searched\"}\n".utf8
        }
        return .file(name: "\(query.topic.name).ndjson", type: "application/x-ndjson", ByteSlice(text))
    }
}
