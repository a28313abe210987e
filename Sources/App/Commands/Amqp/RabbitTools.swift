// Maps commands of rabbitmqctl, rabbitmqadmin and related tools to their Martlet equivalents. The result is only
// suggested in an "unknown command" error; it is never run.

enum RabbitTools {
    /// The fallback Martlet command for each tool, suggested when the subcommand is unknown.
    private static let tools = [
        "rabbitmqctl": "amqp", "rabbitmqadmin": "amqp", "rabbitmq-diagnostics": "doctor", "rabbitmq-queues": "queue",
        "rabbitmq-streams": "queue", "rabbitmq-server": "broker", "rabbitmq-upgrade": "cluster drain",
    ]

    /// Each Martlet command with its space-separated RabbitMQ equivalents. Two-word rabbitmqadmin commands are joined
    /// by an underscore and match in either order.
    private static let table: [(command: String, names: String)] = [
        ("queue list", "list_queues list_unresponsive_queues list_streams"),
        ("queue declare", "declare_queue declare_stream"),
        ("queue describe", "quorum_status stream_status show_queue"), ("queue purge", "purge_queue"),
        ("queue delete", "delete_queue delete_stream"), ("queue get --requeue", "peek get_messages"),
        ("queue bind", "declare_binding"), ("queue unbind", "delete_binding"), ("exchange list", "list_exchanges"),
        ("exchange describe", "list_bindings"), ("exchange declare", "declare_exchange"),
        ("exchange delete", "delete_exchange"),
        ("exchange bind", "bind_exchange"), ("exchange unbind", "unbind_exchange"),
        ("exchange publish", "publish_message"),
        ("amqp vhost add", "add_vhost declare_vhost update_vhost_metadata set_vhost_tags"),
        ("amqp vhost list", "list_vhosts"),
        ("amqp vhost delete", "delete_vhost"), ("amqp user set", "add_user declare_user change_password"),
        ("amqp user set --tags", "set_user_tags"), ("amqp user set --no-password", "clear_password"),
        ("amqp user list", "list_users"), ("amqp user delete", "delete_user"),
        ("amqp permissions set", "set_permissions set_permissions_globally declare_permission"),
        ("amqp permissions list", "list_permissions list_user_permissions"),
        ("amqp permissions delete", "clear_permissions delete_permission"),
        ("amqp permissions set --exchange", "set_topic_permissions"),
        ("amqp permissions delete --topics", "clear_topic_permissions"),
        ("amqp permissions list --topics", "list_topic_permissions list_user_topic_permissions"),
        ("amqp policy set", "set_policy declare_policy"), ("amqp policy list", "list_policies"),
        ("amqp policy delete", "clear_policy delete_policy"),
        ("amqp policy set --operator", "set_operator_policy declare_operator_policy"),
        ("amqp policy list --operator", "list_operator_policies"),
        ("amqp policy delete --operator", "clear_operator_policy delete_operator_policy"),
        ("amqp connections", "list_connections"), ("amqp channels", "list_channels"),
        ("amqp consumers", "list_consumers"),
        ("amqp close", "close_connection"), ("amqp close --all", "close_all_connections"),
        ("amqp close --user", "close_all_user_connections"), ("amqp export", "export_definitions"),
        ("amqp import", "import_definitions"), ("cluster status", "cluster_status show_overview"),
        ("cluster nodes", "list_nodes"),
        (
            "cluster health",
            "node_health_check health_check check_running check_alarms check_local_alarms await_startup"
        ),
        ("cluster health", "check_port_connectivity check_virtual_hosts is_running check_if_node_is_quorum_critical"),
        ("cluster decommission", "forget_cluster_node"),
        ("cluster reassign", "add_member delete_member add_replica delete_replica"),
    ]

    /// Subcommands that are recognized only after a tool name.
    private static let toolSubcommands = [
        "status": "cluster status", "ping": "cluster health", "alarms": "cluster health", "report": "doctor",
        "environment": "config check", "drain": "cluster drain", "rebalance": "cluster elect",
        "grow": "cluster reassign",
        "shrink": "cluster drain --replicas", "publish": "exchange publish", "get": "queue get",
        "export": "amqp export", "import": "amqp import",
    ]

    /// Returns the Martlet equivalent of `tokens`, which may start with a RabbitMQ tool name or a Martlet AMQP command.
    static func replacement(for tokens: [String]) -> String? {
        let tokens = tokens.map { $0.hasSuffix(".bat") ? String($0.dropLast(4)) : $0 }
        let tool = tokens.prefix(2).lazy.compactMap { tools[$0] }.first
        // Options and their values may appear between the tool name and its subcommand.
        let isMartletCommand = ["amqp", "queue", "exchange"].contains(tokens.first)
        let rest = tool != nil ? Array(tokens.dropFirst()) : Array(tokens.dropFirst(isMartletCommand ? 1 : 0).prefix(2))
        for (token, next) in zip(rest, rest.dropFirst() + [""]) {
            for name in [token, "\(token)_\(next)", "\(next)_\(token)"].map(normalized) {
                let found = table.first { $0.names.split(separator: " ").contains { normalized(String($0)) == name } }
                if let found, tool != nil || name.contains("_") { return found.command }
            }
            guard tool != nil else { return nil }
            if let command = toolSubcommands[token] { return command }
        }
        return tool
    }

    private static func normalized(_ name: String) -> String {
        let plain = name.replacing("-", with: "_").replacing("policies", with: "policy")
        return plain.hasSuffix("s") ? String(plain.dropLast()) : plain
    }
}
