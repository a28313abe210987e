// The settings table and editor for a topic or broker. Overridden settings come first, each with its description and
// source.

import AdminClient
import Basics
import ClientCore
import Configuration
import Environment

enum SettingsEditor {
    /// Commonly used settings, shown even when they have their default value.
    private static let commonSettings: Set<String> = [
        "cleanup.policy", "compression.type", "max.message.bytes", "min.insync.replicas", "retention.bytes",
        "retention.ms",
    ]

    static func html(_ resource: ConfigResource, request: PageRequest) throws -> Html {
        let all: [ConfigEntry] = try request.userSession.perform { $0.describeConfigs(resource, completion: $1) }
        let selectedKey = request.query["key"]
        let isOverridden = { (entry: ConfigEntry) in entry.sourceName != "default" }
        let shown = request.query.has("all") ? all : all.filter { isOverridden($0) || commonSettings.contains($0.name) }
        var table = Table("Settings", columns: [.text("Setting"), .text("Value"), .text("Source"), .text("")])
        table.emptyMessage = "All settings have their defaults."
        table.rows = (shown.filter(isOverridden) + shown.filter { !isOverridden($0) }).map { entry in
            let change = request.query.with(("key", entry.name)).text
            return [
                "\(entry.name)<br><span class=\"hint\">\(summary(entry.name, of: resource))</span>",
                entry.isSensitive ? "<span class=\"off\">hidden</span>" : value(entry),
                "\(origin(entry))",
                entry.isReadOnly
                    ? "<span class=\"off\">read-only</span>" : "<a href=\"?\(change)#setting\">Change</a>",
            ]
        }
        let toggleLink: Html =
            request.query.has("all")
            ? "<a href=\"?\(request.query.with(("all", "")).text)\">Show only common and overridden settings</a>"
            : "<a href=\"?\(request.query.with(("all", "1")).text)\">Show all \(all.count) settings</a>"
        return """
            \(form(all.filter { !$0.isReadOnly }, selectedKey: selectedKey, resource: resource, request: request))
            \(table.html)
            <p>\(toggleLink)</p>
            """
    }

    /// The raw value, with a human-readable duration or size where applicable.
    private static func value(_ entry: ConfigEntry) -> Html {
        let value = entry.value ?? ""
        let plain: Html = "<span class=\"data\">\(value)</span>"
        return humanReadable(value, of: entry.name).map { "\(plain)<br><span class=\"hint\">\($0)</span>" } ?? plain
    }

    /// A human-readable value, such as `7d` for 604800000 ms, or nil if the raw value is just as clear.
    static func humanReadable(_ value: String, of key: String) -> String? {
        guard let number = Int64(value), number >= 1000 || key.hasSuffix(".ms") && number >= 0 else { return nil }
        if number == .max { return "no limit" }
        if key.hasSuffix(".ms") { return DisplayFormat.span(.milliseconds(number)) }
        return key.contains("bytes") ? DisplayFormat.bytes(number) : nil
    }

    private static func origin(_ entry: ConfigEntry) -> String {
        switch entry.sourceName {
        case "topic": "this topic"
        case "broker": "this broker"
        case "cluster": "all brokers"
        case "static": "configuration file"
        case "default": "default"
        case let other: other
        }
    }

    private static func summary(_ key: String, of resource: ConfigResource) -> String {
        let table = if case .topic = resource { KeyTable.topic } else { KeyTable.broker }
        return table[key]?.summary ?? ""
    }

    private static func form(
        _ entries: [ConfigEntry], selectedKey: String, resource: ConfigResource, request: PageRequest
    )
        -> Html
    {
        let options = entries.map { "<option value=\"\($0.name)\"></option>" as Html }
        let value = entries.first { $0.name == selectedKey }?.value ?? ""
        let key = FormField(
            title: "Setting", name: "key", value: selectedKey, attributes: " list=\"settings\" required")
        let field = FormField(
            title: "Value", name: "value", value: value, attributes: selectedKey.isEmpty ? .none : " autofocus")
        return """
            <form method="post" action="?\(request.query.with(("key", "")).text)" class="bar" id="setting">
            \(Layout.csrfField(request.userSession))
            <div class="grow">\(key.html)</div><datalist id="settings">\(options)</datalist>
            <div class="grow">\(field.html)</div>
            \(FormField.checkbox("Allow record deletion", name: "mayDelete", isChecked: false))
            <span class="actions"><button name="action" value="set">Set</button>
            <button class="quiet" name="action" value="delete">Reset to default</button></span>
            </form>
            """
    }

    /// Applies the submitted setting change. A change that would make retention delete existing records is rejected
    /// unless the user has checked the confirmation box.
    static func change(_ resource: ConfigResource, request: PageRequest) throws -> PageResponse {
        let form = request.form ?? Query()
        guard !form["key"].isEmpty else { throw PageError("Enter a setting name. Nothing was changed.") }
        let isSet = form["action"] == "set"
        let change = ConfigChange(form["key"], operation: isSet ? .set : .delete, value: isSet ? form["value"] : nil)
        if !form.has("mayDelete"),
            let loss = try request.userSession.retentionLoss(
                of: resource, by: [change], now: request.userSession.environment.clock.wallClock)
        {
            throw PageError(
                """
                This would delete \(loss.text) within minutes. Nothing was changed. To proceed, check “Allow \
                record deletion”.
                """
            )
        }
        try request.userSession.perform { $0.alterConfigs(resource, changes: [change], completion: $1) }
        return .redirect("?\(request.query.with(("key", "")).text)")
    }
}
