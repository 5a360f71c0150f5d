"""Headless Chromium, driven through the WebDriver protocol."""

import base64
import http.client
import json
import os
import re
import shutil
import subprocess
from contextlib import closing, contextmanager

import pytest

from tests.support.waiting import LIMIT, TimedOut

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
DRIVER = shutil.which("chromedriver")
needs_browser = pytest.mark.skipif(
    not (CHROMIUM and DRIVER), reason="needs chromium and chromedriver (Debian: chromium-driver)"
)
ARGUMENTS = [
    "--headless=new",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--hide-scrollbars",
]


class Browser:
    """A WebDriver session with one window."""

    def __init__(self, port):
        self._port, self._session = port, ""

    def start(self, profile):
        # Chromium runs as root only without its sandbox.
        root = ["--no-sandbox"] if os.geteuid() == 0 else []
        options = {"binary": CHROMIUM, "args": [*ARGUMENTS, *root, f"--user-data-dir={profile}"]}
        capabilities = {"browserName": "chrome", "goog:chromeOptions": options}
        capabilities["goog:loggingPrefs"] = {"browser": "ALL"}
        session = self._call("POST", "/session", {"capabilities": {"alwaysMatch": capabilities}})
        self._session = f"/session/{session['sessionId']}"

    def close(self):
        self._call("DELETE", self._session)

    def set_viewport(self, *, width=1280, height=900, scheme="light"):
        """Set the window's size and its colour scheme."""
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}
        self.cdp("Emulation.setDeviceMetricsOverride", **size)
        media = [{"name": "prefers-color-scheme", "value": scheme}]
        self.cdp("Emulation.setEmulatedMedia", features=media)

    def open(self, url):
        self._call("POST", f"{self._session}/url", {"url": url})

    def run(self, script, *arguments):
        """Run the JavaScript, and return its result."""
        body = {"script": script, "args": arguments}
        return self._call("POST", f"{self._session}/execute/sync", body)

    def wait(self, condition, *arguments):
        """Wait until the JavaScript expression is true, and return its value."""
        script = """
            const [done, ...rest] = [arguments[arguments.length - 1], ...arguments];
            const look = () => {
              const value = (function () { return %s; }).apply(null, rest);
              value ? done(value) : setTimeout(look, 50);
            };
            look();
        """
        timeouts = {"script": int(LIMIT * 1000)}
        self._call("POST", f"{self._session}/timeouts", timeouts)
        body = {"script": script % condition, "args": arguments}
        return self._call("POST", f"{self._session}/execute/async", body)

    def press(self, label):
        """Wait for an enabled button with the text `label`, and press it.

        Buttons of a closed dialog are ignored: they keep their text, and would send its form again.
        """
        self.wait(
            """[...document.querySelectorAll("button:enabled")]
                .filter(button => button.innerText === arguments[0])
                .filter(button => !button.closest("dialog:not([open])"))
                .map(button => button.click()).length""",
            label,
        )

    def fill(self, selector, value):
        """Set the value of an input or a select."""
        self.wait("document.querySelector(arguments[0])", selector)
        script = """const input = document.querySelector(arguments[0]);
            input.value = arguments[1];
            input.dispatchEvent(new Event("input"));"""
        self.run(script, selector, value)

    def texts(self, selector):
        script = "return [...document.querySelectorAll(arguments[0])].map(x => x.textContent)"
        return self.run(script, selector)

    @contextmanager
    def stopped_clock(self):
        """Stop the dashboard's clock, so that nothing on the timeline moves."""
        self.run(
            """const now = performance.now();
            performance.now = () => now;
            dispatchEvent(new Event("resize"));  // redraws the page"""
        )
        try:
            yield
        finally:
            self.run("delete performance.now")

    def hover(self, selector, part=0.5):
        """Move the mouse to the fraction `part` of the element's width."""
        self._mouse(self._move_to(selector, part))

    def click(self, selector, part=0.5):
        self.drag(selector, part, part)

    def drag(self, selector, start, end):
        down, up = ({"type": kind, "button": 0} for kind in ("pointerDown", "pointerUp"))
        self._mouse(self._move_to(selector, start), down, self._move_to(selector, end), up)

    def _move_to(self, selector, part):
        self.wait("document.querySelector(arguments[0])", selector)
        script = """const element = document.querySelector(arguments[0]);
            element.scrollIntoView({block: "center"});
            const box = element.getBoundingClientRect();
            return [box.left + arguments[1] * box.width, box.top + box.height / 2];"""
        x, y = self.run(script, selector, part)
        return {"type": "pointerMove", "x": round(x), "y": round(y)}

    def _mouse(self, *actions):
        mouse = {"type": "pointer", "id": "mouse", "actions": actions}
        self._call("POST", f"{self._session}/actions", {"actions": [mouse]})

    def errors(self):
        """Return the errors in the console since the last call."""
        entries = self._call("POST", f"{self._session}/se/log", {"type": "browser"})
        return [entry["message"] for entry in entries if entry["level"] == "SEVERE"]

    def save_screenshot(self, path, *, whole=True):
        """Save the whole page, or only its visible part, as a PNG."""
        shot = self.cdp("Page.captureScreenshot", captureBeyondViewport=whole)
        path.write_bytes(base64.b64decode(shot["data"]))

    def cdp(self, command, **parameters):
        body = {"cmd": command, "params": parameters}
        return self._call("POST", f"{self._session}/goog/cdp/execute", body)

    def _call(self, method, path, body=None):
        with closing(
            http.client.HTTPConnection("127.0.0.1", self._port, timeout=LIMIT)
        ) as connection:
            connection.request(method, path, None if body is None else json.dumps(body))
            result = json.load(connection.getresponse())["value"]
        if isinstance(result, dict) and "error" in result:
            failure = TimedOut if "timeout" in result["error"] else AssertionError
            raise failure(f"{path}: {result['message']}")
        return result


@contextmanager
def browser(profile):
    """Run a browser that stores its files in the folder `profile`."""
    process = subprocess.Popen([DRIVER, "--port=0"], stdout=subprocess.PIPE, text=True)
    try:
        matches = (
            re.search(r"started successfully on port (\d+)", line) for line in process.stdout
        )
        window = Browser(int(next(match for match in matches if match)[1]))
        window.start(profile)
        with closing(window):
            yield window
    finally:
        process.terminate()
        process.wait(LIMIT)
        process.stdout.close()
