"""Asks the admin listener of a broker, whose port the system has chosen."""
import http.client
import re

from harness import until

SETTING = "martlet.admin.listener=http://127.0.0.1:0"


def admin_port(broker) -> int:
    """The port, from the broker's log."""
    pattern = re.compile(r"serves metrics and health address=http://127\.0\.0\.1:(\d+)")
    return int(until(lambda: pattern.search(broker.log.read_text()), 30, "no admin listener")[1])


def ask(port, path, headers=None, method="GET"):
    """The status, the headers and the body of the response."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        connection.request(method, path, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read()
    finally:
        connection.close()
