"""A client for the broker's RabbitMQ-compatible management API."""
import base64
import http.client
import json


def request(port, method, path, body=None, user="guest", password=None, headers=None):
    """Returns the response's status, parsed JSON body and headers. A `body` of type bytes is sent unchanged."""
    login = base64.b64encode(f"{user}:{password or user}".encode()).decode()
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
    try:
        sent = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        connection.request(method, f"/api/{path}", sent, {"Authorization": f"Basic {login}"} | (headers or {}))
        response = connection.getresponse()
        text = response.read()
        return response.status, json.loads(text) if text.startswith((b"{", b"[")) else None, response.headers
    finally:
        connection.close()


class Api:
    """A callable client that returns the response body. The status must equal `expect`, or by default indicate success."""

    def __init__(self, port):
        self.port = port

    def __call__(self, method, path, body=None, expect=None, **more):
        status, found, _ = request(self.port, method, path, body, **more)
        assert status == expect if expect else status < 300, (method, path, status, found)
        return found

    def publish(self, key, payload, exchange="amq.default", **properties):
        body = {"routing_key": key, "payload": payload, "payload_encoding": "string", "properties": properties}
        return self("POST", f"exchanges/%2f/{exchange}/publish", body)["routed"]

    def get(self, queue, count=1000, mode="ack_requeue_true", **more):
        return self("POST", f"queues/%2f/{queue}/get", {"count": count, "ackmode": mode, "encoding": "auto"} | more)

    def length(self, queue):
        found = self("GET", f"queues/%2f/{queue}")
        return found.get("messages_ready"), found.get("messages_unacknowledged")
