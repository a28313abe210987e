"""Fixtures and helpers that test_console.py shares with other tests."""
import http.client
import json
import re
import urllib.parse

import pytest
from access_fixtures import AuthBroker
from admin_listener import SETTING, admin_port, send_request
from browser import Browser
from command_line import martlet
from harness import until

MARKUP = "<img src=x onerror=window.isBroken=1>\"'&<script>window.isBroken=1</script>"


def run(broker, *args, **options):
    return martlet(broker, *args, **options).stdout


def record(value, key=None, **headers):
    return json.dumps({"key": key, "value": value, "headers": [{"key": name, "value": text} for name, text in headers.items()]})


@pytest.fixture
def shop(make_broker):
    """A broker with an `orders` topic, a lagging consumer group and one dead letter."""
    broker = make_broker(SETTING, "group.initial.rebalance.delay.ms=0")
    broker.console = f"http://127.0.0.1:{admin_port(broker)}/console/"
    run(broker, "topic", "create", "orders", "--partitions", "3")
    run(broker, "topic", "create", "orders.dlq")
    lines = [record(f"order {number}", key=f"customer-{number % 7}", trace=f"{number:05}") for number in range(1000)]
    run(broker, "produce", "orders", "--input", "json", input="\n".join(lines))
    run(broker, "produce", "orders.dlq", "--input", "json", input=record(
        "order 7", "customer-0", **{"__dlq.errors.topic": "orders", "__dlq.errors.message": "no price", "trace": "00007"}))
    run(broker, "consume", "orders", "-g", "billing", "--from-beginning", "-n", "100", "-q")
    return broker


@pytest.fixture
def browser():
    browser = Browser()
    yield browser
    browser.close()


def port(broker):
    """Returns the admin port once the console is ready, which is shortly after the broker starts listening."""
    number = admin_port(broker)
    if getattr(broker, "console_port", None) != number:
        until(lambda: b"The node is loading its logs" not in send_request(number, "/console/")[2])
        broker.console_port = number
    return number


def post(broker, screen, /, headers=None, cookie=None, **form):
    """Submits a form as a browser would from a console page."""
    connection = http.client.HTTPConnection("127.0.0.1", port(broker), timeout=60)
    own = {"Cookie": cookie} if cookie else {}
    connection.request("GET", "/console/new-topic", headers=own)
    found = re.search(r'name="token" value="([^"]+)"', connection.getresponse().read().decode())
    body = urllib.parse.urlencode({"token": found[1] if found else "", **form})
    origin = {"Sec-Fetch-Site": "same-origin"} if headers is None else headers
    connection = http.client.HTTPConnection("127.0.0.1", port(broker), timeout=60)
    connection.request("POST", f"/console/{screen}", body, {"Content-Type": "application/x-www-form-urlencoded", **own, **origin})
    response = connection.getresponse()
    return response.status, response.headers, response.read().decode()


@pytest.fixture
def auth_broker(tmp_path):
    broker = AuthBroker(tmp_path / "data", SETTING)
    yield broker.start()
    if broker.is_running():
        broker.kill()


def log_in(broker, user, password, headers=None):
    status, found, text = post(broker, "login", headers, user=user, password=password, next="topics")
    return status, found, text, (found["Set-Cookie"] or "").split(";")[0]
