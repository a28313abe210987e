// Shows the topics and share groups of AMQP queues under the queues' own names. A queue's topic name contains a hash if
// the queue is outside the default virtual host, or if its name is not valid for a topic. The topic setting
// `martlet.amqp.name` holds the original, so a user who may not view the topic's settings sees the hash.

import AdminClient
import Basics
import ClientCore
import Reactor

struct QueueNames {
    /// Names that were not looked up in this time are shown with their hash.
    private static let timeBudget: Duration = .seconds(2)
    /// A list is sorted by at most this many queue names, because it looks them up again at every refresh.
    private static let maxSorted = 1000

    private var queues: [String: QueueName] = [:]

    /// Looks up the hashed names among `names`, which are topics or groups. Sends no request if there are none.
    init(_ names: [String], userSession: UserSession) { add(names, userSession: userSession) }

    /// Looks up the names by which a paginated list is searched and sorted. Call `add` for the rows on the page.
    init(listing names: [String], isSearching: Bool, userSession: UserSession) {
        let hashed = names.filter(QueueName.isHashed).sorted()
        add(isSearching ? hashed : Array(hashed.prefix(QueueNames.maxSorted)), userSession: userSession)
    }

    /// Looks up the names that occur in `texts`, for `replacing(in:)`.
    init(mentionedIn texts: [String], userSession: UserSession) {
        add(
            texts.flatMap(QueueNames.words).flatMap { [$0, QueueNames.topic(ofPartition: $0)] },
            userSession: userSession)
    }

    mutating func add(_ names: [String], userSession: UserSession) {
        let missing = Set(names.filter { QueueName.isHashed($0) && queues[$0] == nil }).sorted()
        let deadline = SystemClock().now + QueueNames.timeBudget
        let found = userSession.queueNames(ofTopics: missing) { SystemClock().now >= deadline }
        queues.merge(found) { $1 }
    }

    // MARK: Display

    /// The name as plain text, for titles and sorting.
    func text(_ name: String) -> String {
        guard let queue = queues[name] else { return name }
        return queue.virtualHost == "/" ? queue.name : "\(queue.name) (\(queue.virtualHost))"
    }

    func text(_ partition: TopicPartition) -> String {
        // A queue has only one partition.
        queues[partition.topic] == nil ? partition.description : text(partition.topic)
    }

    /// Whether a lowercase search term occurs in the name or in the name of its queue.
    func matches(_ name: String, searchTerm: String) -> Bool {
        searchTerm.isEmpty || name.lowercased().contains(searchTerm)
            || queues[name] != nil && text(name).lowercased().contains(searchTerm)
    }

    /// Sorts by displayed name. `topics` must be sorted by topic name.
    func sorted(_ topics: [TopicInfo]) -> [TopicInfo] {
        guard !queues.isEmpty else { return topics }
        return topics.map { (text: text($0.name), topic: $0) }.sorted { $0.text < $1.text }.map(\.topic)
    }

    /// A link to the page about a topic or group. A queue is labeled, since its name may also be that of a topic.
    func link(_ name: String, page: String = "topic") -> Html {
        guard let queue = queues[name] else { return "<a href=\"\(page)?name=\(query: name)\">\(name)</a>" }
        return """
            <a href="\(page)?name=\(query: name)" class="name" title="\(name)">\(queue.name)</a> \
            <span class="off">queue\(queue.virtualHost == "/" ? "" : " in \(queue.virtualHost)")</span>
            """
    }

    /// A link to a partition's topic, followed by its number unless it is a queue's only partition.
    func link(_ partition: TopicPartition) -> Html {
        link(partition.topic) + (queues[partition.topic] == nil ? " \(partition.partition)" : .none)
    }

    /// For a queue, a line that gives the name that Kafka clients must use. `kind` is "topic" or "share group".
    func explanation(_ name: String, kind: String) -> Html {
        guard let queue = queues[name] else { return .none }
        let url = AmqpPageResource(.queue, name: queue.name, in: queue.virtualHost).url()
        return """
            <p class="hint subtitle">Kafka clients know this <a href="\(url)">queue</a> as the \(kind) \
            <span class="data name">\(name)</span>.</p>
            """
    }

    /// Replaces the hashed topic and partition names in a text from the broker.
    func replacing(in text: String) -> String {
        guard !queues.isEmpty else { return text }
        return text.split(separator: " ", omittingEmptySubsequences: false).map { part in
            part.split(separator: ",", omittingEmptySubsequences: false).map { item in
                let word = String(item)
                let topic = queues[word] == nil ? QueueNames.topic(ofPartition: word) : word
                return queues[topic] == nil ? word : self.text(topic)
            }.joined(separator: ",")
        }.joined(separator: " ")
    }

    private static func words(in text: String) -> [String] {
        text.split { $0 == " " || $0 == "," }.map(String.init)
    }

    private static func topic(ofPartition word: String) -> String {
        word.hasSuffix("-0") ? String(word.dropLast(2)) : word
    }
}
