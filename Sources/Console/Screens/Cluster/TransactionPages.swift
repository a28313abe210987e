// Transactions: what is open, since when, and in which partitions readers of committed records wait for its end.

import AdminClient
import Basics
import Client
import Reactor

enum TransactionPages {
    static func list(_ visit: Visit) throws -> Reply {
        let all: [ListedTransactionalId] = try visit.person.ask { $0.listTransactions(completion: $1) }
        let word = visit.query["q"].lowercased()
        let found = all.filter { word.isEmpty || $0.transactionalId.lowercased().contains(word) }
        var table = Table(
            "Transactional ids",
            [.text("Transactional id"), .text("Last transaction"), .number("Producer"), .number("Coordinator")])
        table.empty = "No producer uses transactions."
        table.fill(found.filter { isOpen($0.state) } + found.filter { !isOpen($0.state) }, visit.query) { item in
            [
                "<a href=\"transaction?id=\(query: item.transactionalId)\">\(item.transactionalId)</a>",
                Layout.mark(isOpen(item.state) ? .warning : .note, title(of: item.state)), "\(item.producerId)",
                "\(item.coordinator.rawValue)",
            ]
        }
        let count =
            "\(Figures.count(found.count, "transactional id")), \(found.count { isOpen($0.state) }) with an open transaction"
        let body: Html = """
            <h1>Transactions</h1>
            \(Field.search("Find a transactional id", visit.query))
            <p class="count" role="status">\(count)</p>
            \(table.html)
            """
        return .page(Page(title: "Transactions", section: .transactions, body: body, isLive: true))
    }

    /// What people call a state of the protocol.
    private static func title(of state: String) -> String {
        switch state {
        case "Empty": "none yet"
        case "Ongoing": "open"
        case "PrepareCommit": "is being committed"
        case "PrepareAbort", "PrepareEpochFence": "is being aborted"
        case "CompleteCommit": "committed"
        case "CompleteAbort": "aborted"
        default: state.lowercased()
        }
    }

    private static func isOpen(_ state: String) -> Bool {
        !["Empty", "CompleteCommit", "CompleteAbort", "Dead"].contains(state)
    }

    static func show(_ visit: Visit) throws -> Reply {
        let id = visit.query["id"]
        guard !id.isEmpty else { throw Problem("The address of this page lacks a transactional id.", status: 404) }
        let coordinator = visit.person.coordinator(of: id, .transactions)
        defer { coordinator.close() }
        if visit.form != nil {
            try visit.person.ask { $0.fenceProducer(coordinator.value, completion: $1) }
            return .redirect("transaction?id=\(Query.encoded(id))")
        }
        let found: DescribedTransaction = try visit.person.ask { $0.describeTransaction(coordinator.value, completion: $1) }
        let start = isOpen(found.state) ? found.start : nil
        let age = start.map { Duration.milliseconds(max(0, SystemClock().wallClock.milliseconds - $0.milliseconds)) }
        var table = Table("Partitions of the transaction", [.text("Topic"), .number("Partition")])
        table.empty = "No transaction is open."
        table.fill(found.partitions, visit.query) {
            ["<a href=\"topic?name=\(query: $0.topic)\">\($0.topic)</a>", "\($0.partition)"]
        }
        let abort: Html = """
            \(ActionButton(title: "Abort the transaction", style: "danger").html(for: visit.person))
            <p class="hint">Its records never count, and its producer gets an error.</p>
            """
        let body: Html = """
            \(Layout.path(("Transactions", "transactions")))
            <div class="title"><h1>\(id)</h1></div>
            \(Layout.facts([
                ("State", "\(title(of: found.state))"), ("Open for", "\(age.map { TimeExpression.text($0) } ?? "–")"),
                ("Longest time", "\(TimeExpression.text(found.timeout))"),
                ("Producer", "\(found.producerId), epoch \(found.epoch)"),
            ]))
            \(table.html)
            \(start == nil ? .none : abort)
            """
        return .page(Page(title: "Transaction \(id)", section: .transactions, body: body))
    }
}
