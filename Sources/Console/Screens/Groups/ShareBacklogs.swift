// What share groups have not finished, and their dead letters. No metric has these numbers, so each group is asked, as long as there
// is time.

import AdminClient
import Basics
import Client
import Reactor

struct ShareBacklogs {
    struct Backlog {
        /// Records that are not finished, by topic.
        var topics: [String: Int64] = [:]
        /// The age of the oldest record that is not finished.
        var age: Duration?
        var letters: DeadLetterTopic?
        /// Why dead letters cannot be written.
        var problem: String?

        var lag: BrokerReports.Lag {
            BrokerReports.Lag(
                records: Int(clamping: topics.values.reduce(0, +)), seconds: age.map { Double($0.wholeMilliseconds) / 1000 } ?? 0)
        }
    }

    private static let askingTime: Duration = .seconds(2)
    private static let groupsMax = 100

    private(set) var groups: [String: Backlog] = [:]

    /// Asks the share groups among `listed`.
    init(_ listed: [ListedGroup], _ person: Person) {
        let names = listed.filter { $0.type == "share" }.prefix(ShareBacklogs.groupsMax).map(\.id)
        guard !names.isEmpty else { return }
        let end = SystemClock().now + ShareBacklogs.askingTime
        // Whoever must not see a setting or a topic sees the rest.
        let settings: [String: String]? = try? person.ask { admin, done in
            admin.configs(names.map { .group($0) }, key: DeadLetterTopic.nameKey, completion: done)
        }
        var letters: [String: DeadLetterTopic] = [:]
        for name in names where SystemClock().now < end {
            let offsets: [ShareOffset]? = try? VisitedGroup.open(name, person) { group in
                try group.person.ask { $0.shareOffsets(group.coordinator.value, completion: $1) }
            }
            var backlog = Backlog()
            let ages = person.ages(of: (offsets ?? []).filter { $0.lag ?? 0 > 0 }.map { ($0.partition, $0.start) })
            for offset in offsets ?? [] {
                // Where a record has no age, only markers of transactions follow.
                let isFinished = ages[offset.partition] == .some(nil)
                backlog.topics[offset.partition.topic, default: 0] += isFinished ? 0 : offset.lag ?? 0
            }
            backlog.age = ages.values.compactMap { $0 }.max()
            if backlog.topics.values.contains(where: { $0 > 0 }) {
                let records: [ShareRecords]? = try? person.ask { $0.shareRecords(of: name, completion: $1) }
                backlog.problem = records?.lazy.compactMap(\.problem).first
            }
            if let topic = settings?[name], !topic.isEmpty {
                letters[topic] = letters[topic] ?? (try? DeadLetterTopic(topic, person))
                backlog.letters = letters[topic]
            }
            groups[name] = backlog
        }
    }

    /// Topics with dead letters that wait.
    var letters: [DeadLetterTopic] {
        let all = groups.values.compactMap(\.letters).filter { $0.waitingCount > 0 }
        return Dictionary(all.map { ($0.name, $0) }) { first, _ in first }.values.sorted { $0.name < $1.name }
    }
}

extension DeadLetterTopic {
    /// The number that waits, with the way to them.
    var link: Html { "<a href=\"dead-letters?name=\(query: name)\">\(Figures.count(waitingCount))</a>" }
}
