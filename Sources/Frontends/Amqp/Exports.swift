// Makes the AMQP field types visible throughout this module and to its importers.

@_exported public import AmqpEncoding
