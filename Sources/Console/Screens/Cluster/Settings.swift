// The settings of a topic or broker: those that somebody has changed first, each with its meaning and where it comes from.

import AdminClient
import Basics
import Client
import Configuration
import Environment

enum Settings {
    /// Those that people look for most stand there with their defaults, too.
    private static let usual: Set<String> = [
        "cleanup.policy", "compression.type", "max.message.bytes", "min.insync.replicas", "retention.bytes", "retention.ms",
    ]

    static func html(_ resource: ConfigResource, _ visit: Visit) throws -> Html {
        let all: [ConfigEntry] = try visit.person.ask { $0.describeConfigs(resource, completion: $1) }
        let chosen = visit.query["key"]
        let isOwn = { (entry: ConfigEntry) in entry.sourceName != "default" }
        let shown = visit.query.has("all") ? all : all.filter { isOwn($0) || usual.contains($0.name) }
        var table = Table("Settings", [.text("Setting"), .text("Value"), .text("From"), .text("")])
        table.empty = "All settings have their defaults."
        table.rows = (shown.filter(isOwn) + shown.filter { !isOwn($0) }).map { entry in
            let change = visit.query.with(("key", entry.name)).text
            return [
                "\(entry.name)<br><span class=\"hint\">\(meaning(entry.name, of: resource))</span>",
                entry.isSensitive ? "<span class=\"off\">hidden</span>" : value(entry),
                "\(origin(entry))",
                entry.isReadOnly ? "<span class=\"off\">at the start</span>" : "<a href=\"?\(change)#setting\">Change</a>",
            ]
        }
        let more: Html =
            visit.query.has("all")
            ? "<a href=\"?\(visit.query.with(("all", "")).text)\">Show only the usual and the changed ones</a>"
            : "<a href=\"?\(visit.query.with(("all", "1")).text)\">Show all \(all.count) settings</a>"
        return """
            \(form(all.filter { !$0.isReadOnly }, chosen, resource, visit))
            \(table.html)
            <p>\(more)</p>
            """
    }

    /// The value, and for people what it is in days or mebibytes.
    private static func value(_ entry: ConfigEntry) -> Html {
        let value = entry.value ?? ""
        let plain: Html = "<span class=\"data\">\(value)</span>"
        return reading(value, of: entry.name).map { "\(plain)<br><span class=\"hint\">\($0)</span>" } ?? plain
    }

    /// A value as people read it: `7d` for 604800000 milliseconds. Nil where the value says as much.
    static func reading(_ value: String, of key: String) -> String? {
        guard let number = Int64(value), number >= 1000 || key.hasSuffix(".ms") && number >= 0 else { return nil }
        if number == .max { return "no limit" }
        if key.hasSuffix(".ms") { return Figures.span(.milliseconds(number)) }
        return key.contains("bytes") ? Figures.bytes(number) : nil
    }

    private static func origin(_ entry: ConfigEntry) -> String {
        switch entry.sourceName {
        case "topic": "this topic"
        case "broker": "this broker"
        case "cluster": "all brokers"
        case "static": "the configuration file"
        case "default": "default"
        case let other: other
        }
    }

    private static func meaning(_ key: String, of resource: ConfigResource) -> String {
        let table = if case .topic = resource { KeyTable.topic } else { KeyTable.broker }
        return table[key]?.summary ?? ""
    }

    private static func form(_ entries: [ConfigEntry], _ chosen: String, _ resource: ConfigResource, _ visit: Visit) -> Html {
        let options = entries.map { "<option value=\"\($0.name)\"></option>" as Html }
        let value = entries.first { $0.name == chosen }?.value ?? ""
        let key = Field(title: "Setting", name: "key", value: chosen, more: " list=\"settings\" required")
        let field = Field(title: "Value", name: "value", value: value, more: chosen.isEmpty ? .none : " autofocus")
        return """
            <form method="post" action="?\(visit.query.with(("key", "")).text)" class="bar" id="setting">
            \(Layout.token(visit.person))
            <div class="grow">\(key.html)</div><datalist id="settings">\(options)</datalist>
            <div class="grow">\(field.html)</div>
            \(Field.box("It may delete records", "mayDelete", isChecked: false))
            <span class="actions"><button name="action" value="set">Set</button>
            <button class="quiet" name="action" value="delete">Back to the default</button></span>
            </form>
            """
    }

    /// Makes the change that the form of the page asks for.
    static func change(_ resource: ConfigResource, _ visit: Visit) throws -> Reply {
        let form = visit.form ?? Query()
        guard !form["key"].isEmpty else { throw Problem("Name a setting. Nothing was changed.") }
        let isSet = form["action"] == "set"
        let change = ConfigChange(form["key"], isSet ? .set : .delete, isSet ? form["value"] : nil)
        if !form.has("mayDelete"),
            let loss = try visit.person.retentionLoss(of: resource, by: [change], now: visit.person.environment.clock.wallClock)
        {
            throw Problem(
                "This deletes \(loss.text) within minutes. Nothing was changed. If you mean it, check “It may delete records”.")
        }
        try visit.person.ask { $0.alterConfigs(resource, [change], completion: $1) }
        return .redirect("?\(visit.query.with(("key", "")).text)")
    }
}
