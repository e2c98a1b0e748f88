"""Headless Chromium, used with the keyboard alone. Scripts only look at the page; they never move the focus or click."""

import base64
import os
import pathlib
import shutil

from selenium import webdriver
from selenium.common.exceptions import WebDriverException
from selenium.webdriver import ActionChains, Keys
from selenium.webdriver.chrome.service import Service

from harness import DEADLINE_S, PORTAL, eventually

FLAGS = "--headless --hide-scrollbars --disable-gpu --disable-quic --disable-dev-shm-usage --disable-background-networking --disable-component-update --lang=en-US"
RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]
# WCAG asks that a page fits into 320 pixels.
WIDTHS = {"phone": 320, "desktop": 1280}
# Pictures have the widths of a usual phone and a small laptop.
PICTURE_WIDTHS = {"phone": 375, "desktop": 1200}
TABS_MAX = 80
FOCUS = """const focused = document.activeElement;
    const label = focused === document.body ? "" : focused.textContent;
    return [focused.id, label, getComputedStyle(focused).outlineStyle];"""
AUDIT = """return axe.run({ runOnly: arguments[0], preload: false, resultTypes: ["violations"] }).then((result) => [
    result.passes.length,
    result.violations.flatMap((rule) => rule.nodes.map((node) => `${rule.id}: ${node.html}: ${node.failureSummary}`)),
    document.documentElement.scrollWidth - document.documentElement.clientWidth,
]);"""


class Keyboard:
    def __init__(self, downloads):
        options = webdriver.ChromeOptions()
        options.binary_location = shutil.which("chromium")
        # The browser does not know the authority of the tests.
        options.accept_insecure_certs = True
        for flag in FLAGS.split() + ["--no-sandbox"] * (os.geteuid() == 0):
            options.add_argument(flag)
        self.driver = webdriver.Chrome(service=Service(shutil.which("chromedriver")), options=options)
        self.driver.set_script_timeout(DEADLINE_S)
        self.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(downloads)})
        self.look = self.driver.execute_script
        self.axe = pathlib.Path(os.environ["NODE_PATH"], "axe-core/axe.min.js").read_text()
        self.violations = []

    def press(self, *keys):
        ActionChains(self.driver).send_keys(*keys).perform()

    def tab_to(self, target):
        """Presses Tab until the element with this id, or whose text begins so, has a visible focus."""
        for _ in range(TABS_MAX):
            self.press(Keys.TAB)
            name, label, outline = self.look(FOCUS)
            if name == target or label.startswith(target):
                assert outline != "none" or not self.driver.current_url.startswith(PORTAL), f"the focus on {target} is invisible"
                return
        raise AssertionError(f"the keyboard does not reach {target}: {self.text()}")

    def fill(self, target, *keys):
        self.tab_to(target)
        self.press(*keys)

    def follow(self, target, expected=""):
        """Presses Enter on a link or a button, and waits for a new page with the expected text."""
        began = self.look("return performance.timeOrigin")
        self.fill(target, Keys.ENTER)

        def has_arrived():
            try:
                return self.look("return performance.timeOrigin !== arguments[0] && document.readyState === 'complete'", began)
            except WebDriverException:
                # The old page has gone while the script ran.
                return False

        eventually(f"{target} leads to a page", has_arrived)
        assert not expected or expected in self.text(), f"{target} does not lead to {expected!r}: {self.text()}"

    def text(self):
        return " ".join(self.look("return document.body.innerText").split())

    def value(self, name):
        return self.look("return document.getElementById(arguments[0]).value", name)

    def resize(self, width):
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", dict(width=width, height=800, deviceScaleFactor=1, mobile=False))

    def audit(self, name):
        """Looks for the link to the guide, and runs axe-core at both widths. With CADOLE_SCREENSHOTS, it also saves pictures in that directory."""
        self.look(self.axe)
        if not self.look("""return document.querySelector('header a[href="/guide/"]') !== null"""):
            self.violations.append(f"{name}: it has no link to the guide")
        for device, width in WIDTHS.items():
            self.resize(width)
            view = f"{name}-{self.look('return document.documentElement.lang')}-{device}"
            passes, violations, overflow = self.look(AUDIT, RULES)
            assert passes, f"axe-core has checked nothing in {view}"
            self.violations += [f"{view}: {violation}" for violation in violations + ["it scrolls sideways"] * (overflow > 0)]
            if directory := os.environ.get("CADOLE_SCREENSHOTS"):
                self.resize(PICTURE_WIDTHS[device])
                picture = self.driver.execute_cdp_cmd("Page.captureScreenshot", {"captureBeyondViewport": True})
                pathlib.Path(directory, f"{view}.png").write_bytes(base64.b64decode(picture["data"]))
