"""The console's pages for mirrors."""
import os

import pytest
from access_fixtures import run as run_as
from admin_listener import SETTING, send_request
from console_fixtures import MARKUP, auth_broker, browser, log_in, port, post  # noqa: F401
from console_pages_fixtures import cells, follow, page
from harness import until
from kafka_helpers import create_topic, run
from mirror_fixtures import SETTINGS, Mirror, module_broker, overtake


@pytest.fixture
def source(tmp_path_factory):
    """A source broker with its own log, because the console's port is read from the other broker's log."""
    yield from module_broker(tmp_path_factory, "source")


@pytest.fixture
def mirror(source, make_broker):
    """A mirror with a stopped partition, a healthy topic and a group whose name is markup."""
    create_topic(source, "orders", partitions=2)
    create_topic(source, "payments")
    run(source, "group", "reset", MARKUP, "payments", "--to", "start", "--execute")
    mirror = Mirror(make_broker(*SETTINGS, SETTING), "old").create(source, "orders|payments|<b>", "--groups", ".*")
    overtake(source, mirror, "orders", partitions=[1])
    return mirror


def test_pages_show_lag_causes_and_groups_and_pause_the_mirror(mirror):
    target = mirror.target
    until(lambda: cells(page(target, "mirrors"))[0]["Lag (records)"] == "5")
    [row] = cells(page(target, "mirrors"))
    assert (row["Mirror"], row["State"], row["Topics"]) == ("old", "stopped", "2")
    until(lambda: cells(page(target, "mirror?name=old"))[-1].get("Offsets") == "copied")
    found = page(target, "mirror?name=old")
    stopped, orders, payments, group = cells(found)
    assert stopped == {
        "Partition": "orders-1", "State": "overtaken", "End offset": "3",
        "Cause": "the source deleted offsets 3 to 7 before they were copied",
        "Remedy": "accept the gap with martlet mirror resume old orders --skip"}
    assert (orders["State"], orders["Lag (records)"], payments["State"]) == ("overtaken", "5", "copying")
    assert group["Group"] == MARKUP and "<img" not in found and "<b>" not in found

    overview = page(target, "")
    assert "Mirror old has stopped copying orders-1" in overview and 'href="mirror?name=old"' in overview
    assert "This topic is read-only" in page(target, "topic?name=orders")
    assert 'href="mirror?name=old"' in page(target, "topic-produce?name=orders")
    create_topic(target, "local")
    assert "read-only" not in page(target, "topic?name=local")
    for name in ("", "missing", "%3Cb%3E"):
        assert send_request(port(target), f"/console/mirror?name={name}")[0] == 404

    assert post(target, "mirror?name=old", action="pause", token="expired")[0] == 403
    assert post(target, "mirror?name=old", action="promote")[0] == 400
    assert mirror.partitions("payments")[0]["state"] == "copying"
    for action, state, button in [("pause", "paused", "resume"), ("resume", "copying", "pause")]:
        assert post(target, "mirror?name=old", action=action)[0] == 303
        assert mirror.partitions("payments")[0]["state"] == state
        found = page(target, "mirror?name=old")
        assert f'value="{button}"' in found and f'value="{action}"' not in found


def test_viewing_needs_describe_and_pausing_needs_alter(source, auth_broker):  # noqa: F811
    create_topic(source, "orders")
    auth_broker.admin("mirror", "create", "old", "--from", source.address, "--topics", "orders")
    cookie = log_in(auth_broker, "alice", "a-secret")[3]

    def status(screen):
        return send_request(port(auth_broker), f"/console/{screen}", {"Cookie": cookie})[0]

    assert (status(""), status("mirrors"), status("mirror?name=old")) == (200, 403, 403)
    auth_broker.admin("acl", "add", "--allow", "alice", "--operation", "describe", "--cluster")
    until(lambda: status("mirror?name=old") == 200)
    assert post(auth_broker, "mirror?name=old", cookie=cookie, action="pause")[0] == 403
    assert "paused" not in run_as(auth_broker.address, "alice", "mirror", "list")
    auth_broker.admin("acl", "add", "--allow", "alice", "--operation", "alter", "--cluster")
    until(lambda: post(auth_broker, "mirror?name=old", cookie=cookie, action="pause")[0] == 303)
    assert "paused" in run_as(auth_broker.address, "alice", "mirror", "list")


def test_mirror_page_works_in_a_browser(mirror, browser):  # noqa: F811
    for width in (360, 1280):
        browser.set_viewport(width)
        browser.open(f"http://127.0.0.1:{port(mirror.target)}/console/mirror?name=old")
        assert browser.run("document.documentElement.scrollWidth <= innerWidth") and "overtaken" in browser.text()
    if screenshot_dir := os.environ.get("CONSOLE_PICTURES"):
        browser.screenshot(f"{screenshot_dir}/mirror.png")
    follow(browser, "Pause")
    assert "Resume" in browser.text() and not browser.run("window.isBroken") and browser.console_errors() == []
