"""Drives Debian's Chromium in headless mode through the DevTools protocol, using keyboard input as a user would."""
import base64
import json
import pathlib
import shutil
import subprocess
import tempfile

import websocket
from harness import until

# The DevTools error code for a script whose page no longer exists.
NO_PAGE = -32000
KEYS = {"Enter": ("\r", 13), "Tab": ("", 9), " ": (" ", 32)}


class Browser:
    """A browser process with a single tab."""

    def __init__(self, *options):
        self.directory = tempfile.mkdtemp(prefix="browser")
        self.log = open(pathlib.Path(self.directory) / "log", "wb")
        self.process = subprocess.Popen(
            ["chromium", "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
             "--disable-background-networking", "--disable-component-update", "--disable-sync", "--remote-debugging-port=0",
             "--remote-allow-origins=*", f"--user-data-dir={self.directory}", *options,
             "about:blank"],
            stdout=self.log, stderr=self.log)
        port = pathlib.Path(self.directory) / "DevToolsActivePort"
        lines = until(lambda: port.exists() and len(port.read_text().splitlines()) == 2 and port.read_text().splitlines())
        self.number = 0
        self.events = []
        self.session = None
        self.socket = websocket.create_connection(f"ws://127.0.0.1:{lines[0]}{lines[1]}", timeout=60)
        pages = self.call("Target.getTargets")["targetInfos"]
        page = next(page["targetId"] for page in pages if page["type"] == "page")
        self.session = self.call("Target.attachToTarget", targetId=page, flatten=True)["sessionId"]
        for part in ("Page", "Runtime", "Network", "Log"):
            self.call(f"{part}.enable")

    def close(self):
        self.socket.close()
        self.process.terminate()
        self.process.wait(timeout=30)
        self.log.close()
        shutil.rmtree(self.directory, ignore_errors=True)

    def call(self, method, **parameters):
        response = self.send_request(method, **parameters)
        assert "error" not in response, f"{method}: {response['error']}"
        return response["result"]

    def send_request(self, method, **parameters):
        self.number += 1
        message = {"id": self.number, "method": method, "params": parameters}
        if self.session:
            message["sessionId"] = self.session
        self.socket.send(json.dumps(message))
        while True:
            response = json.loads(self.socket.recv())
            if response.get("id") == self.number:
                return response
            self.events.append(response)

    # User actions

    def open(self, address):
        self.call("Page.navigate", url=address)
        self.settle()

    def settle(self):
        """Waits until the page has loaded and no navigation is in progress."""
        until(lambda: self.run("document.readyState") == "complete" and self.run("location.href") != "about:blank", 60)

    def run(self, script):
        """Evaluates a script and returns its value. If the browser is navigating away, the script runs on the next page."""
        def evaluate():
            response = self.send_request("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
            assert "result" in response or response["error"]["code"] == NO_PAGE, response
            return response.get("result")
        found = until(evaluate, 60, "the browser has no page")
        assert "exceptionDetails" not in found, found["exceptionDetails"]
        return found["result"].get("value")

    def press(self, key, shift=False):
        text, code = KEYS.get(key, (key, ord(key.upper()[0])))
        common = {"key": key, "code": key if key in KEYS else "", "windowsVirtualKeyCode": code, "modifiers": 8 if shift else 0}
        self.call("Input.dispatchKeyEvent", type="keyDown" if text else "rawKeyDown", text=text, **common)
        self.call("Input.dispatchKeyEvent", type="keyUp", **common)

    def write(self, text):
        self.call("Input.insertText", text=text)

    def press_and_wait(self, key="Enter"):
        """Presses a key that triggers a navigation, and waits for the new page to load."""
        self.run("window.isOld = true")
        self.press(key)
        until(lambda: self.run("!window.isOld && document.readyState === 'complete'"), 60, "no other page came")

    def focused(self):
        """Returns the label or text of the focused element."""
        return self.run("(e => e.ariaLabel || e.labels?.[0]?.innerText || e.innerText || e.value || e.tagName)"
                        "(document.activeElement)").strip()

    def tab_to(self, expected_text, limit=150):
        """Presses Tab until the label or text of the focused element contains `expected_text`."""
        for _ in range(limit):
            self.press("Tab")
            if expected_text in self.focused():
                return
        raise AssertionError(f"the tabulator does not lead to {expected_text!r}")

    # Page inspection

    def text(self):
        return self.run("document.body?.innerText ?? ''")

    def console_errors(self):
        """Returns script errors and Content Security Policy violations."""
        self.run("1")
        entries = [event["params"]["entry"] for event in self.events if event.get("method") == "Log.entryAdded"]
        thrown = [event["params"] for event in self.events if event.get("method") == "Runtime.exceptionThrown"]
        return [entry["text"] for entry in entries if entry["level"] == "error"] + thrown

    def set_viewport(self, width, is_dark=False, height=900):
        """Sets the viewport size and the color scheme."""
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=width < 600)
        scheme = "dark" if is_dark else "light"
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path):
        found = self.call("Page.captureScreenshot", captureBeyondViewport=True)
        pathlib.Path(path).write_bytes(base64.b64decode(found["data"]))
