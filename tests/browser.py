"""A real browser without a screen, driven by the WebDriver protocol: Chromium."""

import base64
import http.client
import json
import os
import re
import shutil
import subprocess
from contextlib import closing, contextmanager

import pytest

from tests.waiting import LIMIT, TimedOut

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
    """One window."""

    def __init__(self, port):
        self._port, self._session = port, ""

    def start(self, profile):
        # Chromium runs as root only without its sandbox.
        root = ["--no-sandbox"] if os.geteuid() == 0 else []
        options = {"binary": CHROMIUM, "args": [*ARGUMENTS, *root, f"--user-data-dir={profile}"]}
        wanted = {"browserName": "chrome", "goog:chromeOptions": options}
        wanted["goog:loggingPrefs"] = {"browser": "ALL"}
        made = self._call("POST", "/session", {"capabilities": {"alwaysMatch": wanted}})
        self._session = f"/session/{made['sessionId']}"

    def close(self):
        self._call("DELETE", self._session)

    def look(self, *, width=1280, height=900, scheme="light"):
        """As wide as that from now on, in a light or dark scheme."""
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}
        self.cdp("Emulation.setDeviceMetricsOverride", **size)
        media = [{"name": "prefers-color-scheme", "value": scheme}]
        self.cdp("Emulation.setEmulatedMedia", features=media)

    def open(self, url):
        self._call("POST", f"{self._session}/url", {"url": url})

    def run(self, script, *arguments):
        """What the JavaScript returns."""
        told = {"script": script, "args": arguments}
        return self._call("POST", f"{self._session}/execute/sync", told)

    def wait(self, condition, *arguments):
        """Until the JavaScript expression is true, which the page is asked at each of its frames;
        its value."""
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
        told = {"script": script % condition, "args": arguments}
        return self._call("POST", f"{self._session}/execute/async", told)

    def press(self, label):
        """Press the button with that text, as soon as there is one that is enabled.  Those of a
        closed dialog are left out: they keep their text, and would send its form again."""
        self.wait(
            """[...document.querySelectorAll("button:enabled")]
                .filter(button => button.innerText === arguments[0])
                .filter(button => !button.closest("dialog:not([open])"))
                .map(button => button.click()).length""",
            label,
        )

    def errors(self):
        """What the browser complained of since the last time."""
        told = self._call("POST", f"{self._session}/se/log", {"type": "browser"})
        return [entry["message"] for entry in told if entry["level"] == "SEVERE"]

    def picture(self, path):
        """The whole page, as a PNG."""
        shot = self.cdp("Page.captureScreenshot", captureBeyondViewport=True)
        path.write_bytes(base64.b64decode(shot["data"]))

    def cdp(self, command, **parameters):
        told = {"cmd": command, "params": parameters}
        return self._call("POST", f"{self._session}/goog/cdp/execute", told)

    def _call(self, method, path, told=None):
        with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=LIMIT)) as to:
            to.request(method, path, None if told is None else json.dumps(told))
            answer = json.load(to.getresponse())["value"]
        if isinstance(answer, dict) and "error" in answer:
            failure = TimedOut if "timeout" in answer["error"] else AssertionError
            raise failure(f"{path}: {answer['message']}")
        return answer


@contextmanager
def browser(profile):
    """One that keeps all it has in the folder `profile`."""
    process = subprocess.Popen([DRIVER, "--port=0"], stdout=subprocess.PIPE, text=True)
    try:
        found = (re.search(r"started successfully on port (\d+)", line) for line in process.stdout)
        made = Browser(int(next(match for match in found if match)[1]))
        made.start(profile)
        with closing(made):
            yield made
    finally:
        process.terminate()
        process.wait(LIMIT)
        process.stdout.close()
