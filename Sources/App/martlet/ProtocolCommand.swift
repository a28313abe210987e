// `martlet protocol`: generates the documentation page of supported Kafka APIs from the dispatch table.

import Broker
import CommandKit
import Commands
import KafkaAdminApi

enum ProtocolCommand {
    static let spec = CommandSpec(
        name: "protocol", summary: "Print the supported Kafka APIs and versions as Markdown.",
        examples: [("martlet protocol > Docs/reference/protocol-support.md", "update the documentation page")],
        isClient: false,
        run: { arguments in
            try TextTable.printText(ProtocolSupport.markdown)
        })
}
