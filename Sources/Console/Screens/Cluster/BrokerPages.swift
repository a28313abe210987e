// The brokers with their log directories and settings.

import AdminClient
import Basics
import Client
import Environment

enum BrokerPages {
    static func list(_ visit: Visit) throws -> Reply {
        let reports = try BrokerReports(visit.person)
        var table = Table(
            "Brokers",
            [
                .text("Broker"), .text("Address"), .text("State"), .number("Leads"), .number("Replicas"), .number("Size"),
                .number("Free"),
                .number("Connections"),
            ])
        table.fill(reports.nodes, visit.query) { node in
            let id = node.broker.id
            func count(_ name: String) -> Html { reports.value(name, of: id).map { "\(Figures.count(Int($0)))" } ?? "–" }
            let free = reports.reports.first { $0.node == id }?.folders.compactMap(\.usableBytes).min()
            return [
                "<a href=\"broker?id=\(id.rawValue)\">Broker \(id.rawValue)</a>",
                "\(node.broker.address.description) \(node.broker.rack.map { "<span class=\"off\">\($0)</span>" as Html } ?? .none)",
                node.isFenced ? Layout.mark(.bad, "down") : Layout.mark(.good, "active"), count("martlet_partitions_led"),
                count("martlet_partitions"),
                reports.value("martlet_log_bytes", of: id).map { "\(Figures.bytes(Int($0)))" } ?? "–",
                free.map { "\(Figures.bytes($0))" } ?? "–", count("martlet_connections"),
            ]
        }
        let body: Html = "<div class=\"title\"><h1>Brokers</h1><a class=\"button\" href=\"balance\">Balance</a></div>\(table.html)"
        return .page(Page(title: "Brokers", section: .brokers, body: body, isLive: true))
    }

    static func show(_ visit: Visit) throws -> Reply {
        guard let number = Int32(visit.query["id"]) else { throw Problem("The address of this page lacks a broker.", status: 404) }
        let id = NodeId(number)
        if visit.form != nil { return try Settings.change(.broker(id), visit) }
        let reports: [NodeReport] = visit.person.call { client, done in
            client.refreshMetadata(topics: [], deadline: client.loop.now + .seconds(5)) { _ in
                Admin(client, timeout: .seconds(5)).nodeReports([id], completion: done)
            }
        }
        let figures = (reports.first?.metrics ?? []).map { NodeMetric(id, $0) }.filter { $0.name == "martlet_folder_size_bytes" }
        var folders = Table(
            "Log directories", [.text("Log directory"), .number("Logs"), .number("Free"), .number("Disk"), .text("State")])
        folders.empty = "The broker does not say where its logs are."
        folders.rows = (reports.first?.folders ?? []).map { folder in
            let size = figures.first { $0.labels["folder"] == folder.path }?.value
            return [
                "<code>\(folder.path)</code>", size.map { "\(Figures.bytes(Int($0)))" } ?? "–",
                folder.usableBytes.map { "\(Figures.bytes($0))" } ?? "–", folder.totalBytes.map { "\(Figures.bytes($0))" } ?? "–",
                folder.failure == nil ? Layout.mark(.good, "online") : Layout.mark(.bad, "offline"),
            ]
        }
        let body: Html = """
            \(Layout.path(("Brokers", "brokers")))
            <div class="title"><h1>Broker \(number)</h1></div>
            <h2>Log directories</h2>\(folders.html)
            <h2>Settings</h2>\(try Settings.html(.broker(id), visit))
            """
        return .page(Page(title: "Broker \(number)", section: .brokers, body: body))
    }
}
