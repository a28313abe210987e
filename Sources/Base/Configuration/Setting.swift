// Typed settings. Code reads a setting through its declaration in `Keys`, so a misspelled name or a wrong type does not
// compile.

/// A setting whose text is parsed as `Value`.
package struct Setting<Value: SettingValue>: Sendable {
    package let key: ConfigurationKey

    /// - Parameter kind: Needed only for `long` and `password` settings; the others follow from `Value`.
    /// - Parameter defaultText: The default as DescribeConfigs reports it. Required unless `Value` is optional.
    @inline(never)
    init(
        _ name: String, kind: ConfigurationKey.Kind? = nil, default defaultText: String? = nil,
        range: ConfigurationKey.Range = .any, mode: ConfigurationKey.Mode = .readOnly,
        support: ConfigurationKey.Support = .works, summary: String
    ) {
        key = ConfigurationKey(
            name: name, kind: kind ?? Value.settingKind, isNullable: Value.unsetValue != nil, defaultValue: defaultText,
            range: range, mode: mode, support: support, summary: summary)
    }

    package var name: String { key.name }

    /// Returns nil if `text` is missing or malformed.
    package func parse(_ text: String?) -> Value? { text.flatMap(Value.parseSetting) }

    /// Returns the default if `text` is missing or malformed.
    package func value(of text: String?) -> Value {
        if let value = parse(text) { return value }
        if let value = parse(key.defaultValue) { return value }
        if let value = Value.unsetValue { return value }
        preconditionFailure("\(name) has no valid default")
    }

    /// Returns this setting's value in the overrides of a topic or group, or else its default.
    package func value(in overrides: [String: String]) -> Value { value(of: overrides[name]) }
}

/// A type that a setting can have.
package protocol SettingValue: Sendable {
    static var settingKind: ConfigurationKey.Kind { get }
    /// The value of an unset setting without a default. Only optional types have one.
    static var unsetValue: Self? { get }
    static func parseSetting(_ text: String) -> Self?
}

extension SettingValue {
    package static var unsetValue: Self? { nil }
}

extension Bool: SettingValue {
    package static var settingKind: ConfigurationKey.Kind { .bool }
    package static func parseSetting(_ text: String) -> Self? { isTrue(text) }
}

extension Int: SettingValue {
    package static var settingKind: ConfigurationKey.Kind { .int }
    package static func parseSetting(_ text: String) -> Self? { parseInteger(text) }
}

extension Double: SettingValue {
    package static var settingKind: ConfigurationKey.Kind { .double }
    package static func parseSetting(_ text: String) -> Self? { parseDouble(text) }
}

extension String: SettingValue {
    package static var settingKind: ConfigurationKey.Kind { .string }
    package static func parseSetting(_ text: String) -> Self? { text }
}

extension [String]: SettingValue {
    package static var settingKind: ConfigurationKey.Kind { .list }
    package static func parseSetting(_ text: String) -> Self? { splitList(text) }
}

extension Optional: SettingValue where Wrapped: SettingValue {
    package static var settingKind: ConfigurationKey.Kind { Wrapped.settingKind }
    package static var unsetValue: Self? { .some(nil) }
    package static func parseSetting(_ text: String) -> Self? { Wrapped.parseSetting(text).map(Self.some) }
}
