// The delayed records that wait. Each broker of Martlet knows those in the waiting logs that it leads (Docs/decisions/0006).

package import Basics
package import Client
import WireProtocol

/// Which of the records of a topic are meant.
package enum DelayChoice: Sendable {
    case all
    case key(String)
    case id(String)

    fileprivate var entry: (name: String, value: String) {
        switch self {
        case .all: ("all", "")
        case .key(let key): ("key", key)
        case .id(let id): ("id", id)
        }
    }
}

package struct DelayedRecords: Sendable {
    package struct Row: Sendable {
        package var id: String
        package var due: Timestamp
        package var partition: Int32
        /// Their beginnings.
        package var key: String?
        package var value: String?
    }

    /// By topic; those of AMQP's exchanges under the empty name.
    package var counts: [String: Int] = [:]
    /// The first that are due.
    package var rows: [Row] = []
    package var cancelledCount = 0
    /// Why not all were cancelled.
    package var problem: String?
    fileprivate var logs = (found: 0, total: 0)
    /// A broker has responded that knows delayed records.
    fileprivate var isKnown = false

    /// Whether all waiting logs have responded.
    package var isWhole: Bool { logs.found >= logs.total }

    fileprivate mutating func count(logs parts: [String]) {
        guard parts.count >= 2, let found = Int(parts[0]), let total = Int(parts[1]) else { return }
        (logs, isKnown) = ((logs.found + found, max(logs.total, total)), true)
    }

    fileprivate mutating func add(_ name: String, _ parts: [String]) {
        if name == "logs" { return count(logs: parts) }
        if name.hasPrefix("topic.") { return counts[String(name.dropFirst(6)), default: 0] += Int(parts[0]) ?? 0 }
        guard name.hasPrefix("record."), parts.count >= 4, let due = Int64(parts[0]), let partition = Int32(parts[1]) else {
            return
        }
        let texts = parts[2...3].map { $0.isEmpty ? nil : String($0.unicodeScalars.dropFirst()) }
        rows.append(
            Row(
                id: String(name.dropFirst(7)), due: Timestamp(milliseconds: due), partition: partition, key: texts[0],
                value: texts[1]))
    }
}

extension Admin {
    /// Returns what waits for a topic, with its first `count` records. Without a topic, only the counts of all.
    package func delayedRecords(
        of topic: String?, _ choice: DelayChoice = .all, count: Int = 0, completion: @escaping ResultHandler<DelayedRecords>
    ) {
        let keys = ["count=\(count)", "\(choice.entry.name)=\(choice.entry.value)"]
        let request = DescribeConfigsRequest([(DescribeConfigsRequest.delayedType, topic ?? "")], keys: keys)
        askBrokers(request, about: topic) { response, found in
            for entry in response.results.first?.configs ?? [] { found.add(entry.name, Admin.fields(entry.value)) }
            return response.results.first?.errorCode
        } completion: { result in
            completion(
                result.map { found in
                    var found = found
                    found.rows = Array(found.rows.sorted { $0.due < $1.due }.prefix(count))
                    return found
                })
        }
    }

    package func cancelDelayedRecords(
        of topic: String, _ choice: DelayChoice, completion: @escaping ResultHandler<DelayedRecords>
    ) {
        let entry = IncrementalAlterConfigsRequest.AlterableConfig {
            ($0.name, $0.value, $0.configOperation) = (
                choice.entry.name, choice.entry.value, ConfigChange.Operation.delete.rawValue
            )
        }
        let request = IncrementalAlterConfigsRequest {
            $0.resources = [
                .init { ($0.resourceType, $0.resourceName, $0.configs) = (DescribeConfigsRequest.delayedType, topic, [entry]) }
            ]
        }
        askBrokers(request, about: topic) { response, found in
            guard let result = response.responses.first, case let parts = Admin.fields(result.errorMessage), parts.count >= 4 else {
                return response.responses.first?.errorCode
            }
            found.count(logs: parts)
            found.cancelledCount += Int(parts[2]) ?? 0
            if !parts[3].isEmpty { found.problem = parts[3] }
            return result.errorCode
        } completion: {
            completion($0)
        }
    }

    private static func fields(_ text: String?) -> [String] {
        (text ?? "").unicodeScalars.split(separator: "\t", omittingEmptySubsequences: false).map { String($0) }
    }

    /// `add` reads the response of one broker, and returns its error.
    private func askBrokers<Request: RequestMessage>(
        _ request: Request, about topic: String?, add: @escaping (Request.Response, inout DelayedRecords) -> ErrorCode?,
        completion: @escaping ResultHandler<DelayedRecords>
    ) {
        withMetadata(orFail: completion) { metadata in
            guard !metadata.brokers.isEmpty else { return completion(.success(DelayedRecords())) }
            var (found, remaining) = (DelayedRecords(), metadata.brokers.count)
            var failure = ClientError.refused(
                .unsupportedVersion, "the brokers run Apache Kafka, or a Martlet without delayed records")
            let finish = { (result: Result<Request.Response, ClientError>?) in
                switch result {
                case nil: break
                case .failure(let error): failure = error
                case .success(let response):
                    if let code = add(response, &found), code.isError, code != .invalidRequest {
                        failure = .refused(code, topic.map { "topic '\($0)'" } ?? "the cluster", nil)
                    }
                }
                remaining -= 1
                if remaining == 0 { completion(found.isKnown ? .success(found) : .failure(failure)) }
            }
            for broker in metadata.brokers {
                runsKafka(broker.id) { result in
                    switch result {
                    case .failure(let error): finish(.failure(error))
                    case .success(true): finish(nil)
                    case .success(false):
                        client.request(request, to: .node(broker.id), deadline: deadline, isRepeatable: false) { finish($0) }
                    }
                }
            }
        }
    }
}
