"""Fixtures and helpers that test_console_pages.py shares with other tests."""
from admin_listener import send_request
from console_fixtures import port


def page(broker, screen, **headers):
    return send_request(port(broker), f"/console/{screen}", headers)[2].decode()


def rows(text):
    return text.count("<tr>") - text.count("<thead>")
