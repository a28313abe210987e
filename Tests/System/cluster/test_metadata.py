"""Memory for large Metadata responses is bounded: a client that does not read them has only a few buffered."""
import socket
import struct

import pytest
from command_line import martlet
from harness import until

PARTITIONS = 3000
# Enough connections that the broker's background work, such as checkpointing all partitions, is negligible by
# comparison.
CONNECTIONS = 32
REQUESTS = 120
# The budget per connection: one response, plus unsent bytes up to the limit at which the broker stops reading requests.
MAX_BUFFERED_KIB = 2 * 1024


def request(correlation):
    """Metadata version 1 for all topics."""
    body = struct.pack(">hhih", 3, 1, correlation, -1) + struct.pack(">i", -1)
    return struct.pack(">i", len(body)) + body


def receive(connection, count):
    data = b""
    while len(data) < count:
        chunk = connection.recv(min(count - len(data), 1 << 20))
        assert chunk, "the connection ended"
        data += chunk
    return data


@pytest.mark.release
def test_memory_for_unread_responses_is_bounded(broker):
    martlet(broker, "topic", "create", "many", "--partitions", PARTITIONS, "--timeout", "60s", text=False, timeout=None)
    connections = [socket.create_connection(("127.0.0.1", broker.port)) for _ in range(CONNECTIONS)]

    def response_size(connection):
        connection.sendall(request(0))
        size = struct.unpack(">i", receive(connection, 4))[0]
        receive(connection, size)
        # The responses must add up to far more than the budget. On a slow machine, this many partitions take a moment
        # to appear.
        return size if size * REQUESTS > 4 * MAX_BUFFERED_KIB * 1024 else None

    # Each event loop applies the new metadata by itself.
    [size] = {until(lambda each=each: response_size(each), 30, "the partitions are not shown") for each in connections[:4]}
    before = broker.resident_kib()
    for connection in connections:
        for number in range(REQUESTS):
            connection.sendall(request(number))
    # This request is answered after all the work already started for the other connections.
    with socket.create_connection(("127.0.0.1", broker.port)) as witness:
        witness.sendall(request(7))
        receive(witness, 4 + struct.unpack(">i", receive(witness, 4))[0] - 4)
    growth = broker.resident_kib() - before
    print(f"{growth} KiB held")
    assert growth < CONNECTIONS * MAX_BUFFERED_KIB
    for connection in connections[:4]:
        for number in range(REQUESTS):
            length, correlation = struct.unpack(">ii", receive(connection, 8))
            assert (length, correlation) == (size, number)
            receive(connection, length - 4)
    assert broker.is_running()
