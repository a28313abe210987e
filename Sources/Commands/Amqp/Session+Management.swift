// What the commands of AMQP share: requests of the management API, the option for the virtual host, and lists of its objects.

import AdminClient
import Basics
import Bytes
import Client
import CommandKit
import WireProtocol

extension Session {
    /// Returns the object or the list at `path`.
    func fetch(_ path: [String]) throws -> JsonValue { try send(.get, path) }

    /// Returns nil if there is no such object.
    func find(_ path: [String]) throws -> JsonValue? {
        do {
            return try fetch(path)
        } catch let failure as Failure where failure.code == .notFound {
            return nil
        }
    }

    @discardableResult
    func send(
        _ method: ManagementCall.Method, _ path: [String], _ fields: [(String, Json)]? = nil,
        query: [(name: String, value: String)] = []
    ) throws -> JsonValue {
        // The path would name the list instead of one of its objects.
        guard !path.contains("") else { throw UsageError(description: "a name is empty") }
        let call = ManagementCall(method, path, query: query, body: fields.map(Json.object))
        do throws(ClientError) {
            return try manage(call)
        } catch {
            var failure = Failure(error)
            // The reason says all; the code is only Kafka's nearest one.
            if case .refused(let code, let reason) = error, [.invalidRequest, .resourceNotFound].contains(code) {
                failure.description = reason.printable
            }
            throw failure
        }
    }
}

extension CommandSpec {
    static let hostOption = OptionSpec("-p", "--vhost", value: "NAME", "The virtual host. Default: /.")
    static let argumentOption = OptionSpec(
        "--arg", "--argument", value: "KEY=VALUE", #"An argument. Numbers, true and false are no texts; '"5"' is. May be repeated."#
    )
    static let hostListOptions = [OptionSpec("-p", "--vhost", value: "NAME", "Only this virtual host. Default: all.")] + listOptions
}

extension Arguments {
    var virtualHost: String { value("-p") ?? "/" }
    /// For a question that names a queue or an exchange.
    var inHost: String { " in the virtual host \(virtualHost.printable)" }

    /// The part of a path that narrows a list to the virtual host of `-p`.
    var chosenHost: [String] { Array(all("-p").suffix(1)) }

    /// Returns the values of `--arg`.
    func amqpArguments() throws(UsageError) -> [(String, Json)] {
        var fields: [(String, Json)] = []
        for text in all("--arg") {
            let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            guard parts.count == 2, !parts[0].isEmpty else {
                throw UsageError(description: "--arg \(text): expected KEY=VALUE, such as x-max-length=1000")
            }
            let isName = parts[0].hasSuffix("-exchange") || parts[0].hasSuffix("-routing-key")
            let value = isName ? nil : try? JsonReader.read(ByteSlice(parts[1].utf8))
            fields.removeAll { $0.0 == parts[0] }
            fields.append((parts[0], value.map(Json.init) ?? .string(parts[1])))
        }
        return fields
    }

    /// Prints the list at `path`, and returns the exit code.
    func printList(_ path: [String], _ columns: Listing<JsonValue>.Column...) throws {
        _ = try wantsJson()
        try Listing(Session(self).fetch(path).items, columns: columns).print(self)
    }
}

extension Listing.Column where Row == JsonValue {
    /// Dots in `path` lead into objects. The heading is the name in capitals, unless one is given.
    static func field(_ path: String, _ heading: String? = nil, key: String? = nil) -> Self {
        let value = { (row: JsonValue) in Json(path.split(separator: ".").reduce(row) { $0[String($1)] ?? .null }) }
        return .both(heading ?? path.uppercased().replacing("_", with: "-"), key ?? path, value) { value($0).filledCell }
    }
}

extension Json {
    /// An empty text is two quotes, so that the columns of a table can be counted.
    var filledCell: String { cell.isEmpty ? #""""# : cell }
}

extension JsonValue {
    /// The fields of an object; none for other values.
    var namedValues: [(name: String, value: JsonValue)] {
        if case .object(let fields) = self { fields.map { ($0.name, $0.value) } } else { [] }
    }

    /// The text of a field; empty if there is none.
    func text(of name: String) -> String { self[name]?.text ?? "" }
}
