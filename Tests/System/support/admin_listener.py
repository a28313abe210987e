"""HTTP helpers for a broker's admin listener, which is bound to an ephemeral port."""
import http.client
import re

from harness import until

SETTING = "martlet.admin.listener=http://127.0.0.1:0"


def admin_port(broker) -> int:
    """Returns the admin listener's port, read from the broker log."""
    pattern = re.compile(r"serves metrics and health address=http://127\.0\.0\.1:(\d+)")
    return int(until(lambda: pattern.search(broker.log.read_text()), 30, "no admin listener")[1])


def send_request(port, path, headers=None, method="GET"):
    """Sends an HTTP request and returns the response's status, headers and body."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        connection.request(method, path, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read()
    finally:
        connection.close()
