"""Headless Chromium on the console. CAPSTAN_SCREENSHOTS names a directory for the pictures."""

import contextlib
import os
import shutil
from typing import Any, Callable, Iterator
from urllib.parse import urlencode

import pytest

from testbed.clients.http_client import Api
from testbed.cluster import DEADLINE_S, wait_until_right
from testbed.harness import Skip, wait_for

CHROMIUM_FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
                  "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server",
                  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
MARKUP = "<img src=x onerror=alert(1)><i>text</i>"
SCREENS = {"phone": (390, 844), "desktop": (1280, 800)}
# WebDriver's codes.
TAB, ENTER, CONTROL, ESCAPE, UP, DOWN = "\ue004\ue007\ue009\ue00c\ue013\ue015"

FIND_CONTROL = """
    const [text, within, beside] = arguments;
    const control = [...document.querySelectorAll(within)].filter((part) => part.textContent.includes(beside))
        .flatMap((part) => [...part.querySelectorAll("a, button")]).find((each) => each.textContent === text);
    control?.scrollIntoView({block: "center"});
    return control;"""
CUT_PLACEHOLDERS = """
    const pen = document.createElement("canvas").getContext("2d");
    return [...document.querySelectorAll("input[placeholder]")].filter((input) => {
        const style = getComputedStyle(input);
        pen.font = `${style.fontSize} ${style.fontFamily}`;
        const needed = pen.measureText(input.placeholder).width + 2 * parseFloat(style.paddingLeft);
        return input.clientWidth > 0 && input.clientWidth < needed;
    }).map((input) => input.placeholder);"""


class Console:
    def __init__(self) -> None:
        webdriver = pytest.importorskip("selenium.webdriver")
        self.exceptions = pytest.importorskip("selenium.common.exceptions")
        if not shutil.which("chromedriver"):
            raise Skip("chromedriver is not on the PATH")
        options = webdriver.ChromeOptions()
        for flag in CHROMIUM_FLAGS + (["--no-sandbox"] if os.geteuid() == 0 else []):
            options.add_argument(flag)
        self.browser = webdriver.Chrome(service=webdriver.chrome.service.Service(shutil.which("chromedriver")),
                                        options=options)
        self.emulate("desktop", "light")

    def emulate(self, screen: str, scheme: str) -> None:
        width, height = SCREENS[screen]
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride",
                                     {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False})
        self.browser.execute_cdp_cmd("Emulation.setEmulatedMedia",
                                     {"features": [{"name": "prefers-color-scheme", "value": scheme}]})

    def visit(self, server: Any, view: str, login: str = "", **parameters: Any) -> None:
        """Loads the page anew, as from a bookmark. `login` is USER:PASSWORD for the login page."""
        self.browser.get("about:blank")
        self.browser.get("%s/#/%s?%s" % (Api(server).url, view, urlencode(parameters)))
        if login:
            user, password = login.split(":", 1)
            self.enter("User", user)
            self.enter("Password", password + ENTER)
            self.wait_for_all("#login", [])

    def texts(self, selector: str) -> list[str]:
        script = "return [...document.querySelectorAll(arguments[0])].map((found) => found.textContent)"
        return list(self.browser.execute_script(script, selector))

    def wait_until(self, selector: str, holds: Callable[[list[str]], Any], what: str) -> None:
        def complaints() -> list[str]:
            texts = self.texts(selector)
            return [] if holds(texts) else ["%.600r, with the notices %r" % (texts, self.texts(".notice"))]

        wait_until_right(complaints, "%s %s" % (selector, what), 2 * DEADLINE_S)

    def wait_for(self, selector: str, text: str = "") -> None:
        self.wait_until(selector, lambda texts: texts and text in "|".join(texts), "shows %r" % text)

    def wait_for_all(self, selector: str, expected: list[str]) -> None:
        self.wait_until(selector, lambda texts: texts == expected, "is %.200r" % expected)

    def click(self, text: str, within: str = "body", beside: str = "") -> None:
        """Clicks the link or button in the first `within` that contains the text `beside`."""
        def attempt() -> bool:
            with contextlib.suppress(self.exceptions.StaleElementReferenceException):
                if control := self.browser.execute_script(FIND_CONTROL, text, within, beside):
                    control.click()
                    return True
            return False

        wait_for(attempt, "%s has a control %r" % (within, text), DEADLINE_S, 0.05)

    def field(self, label: str) -> Any:
        selector = ":is(input, textarea, select)[aria-label='%s']" % label
        self.wait_for(selector)
        return self.browser.find_elements("css selector", selector)[-1]

    def enter(self, label: str, text: str) -> None:
        field = self.field(label)
        if field.tag_name == "select":
            field.find_element("xpath", "option[. = '%s']" % text).click()
        else:
            field.clear()
            field.send_keys(text)

    def press(self, keys: str) -> None:
        self.browser.switch_to.active_element.send_keys(keys)

    def submit(self, action: str, fields: dict[str, str] = {}, error: str | None = None) -> None:
        """Completes an editor, and waits until the page shows the outcome. After an error, it cancels the editor."""
        for label, text in fields.items():
            self.enter(label, text)
        self.click(action, "dialog")
        if error:
            self.wait_for("dialog .notice", error)
            self.click("Cancel", "dialog")
        self.wait_for_all("dialog, [aria-busy]", [])

    def run(self, line: str, answer: str | None = None) -> str:
        """Returns the reply that the command line shows. `answer` is the button for its question."""
        count = len(self.texts(".reply"))
        self.enter("Command", line + ENTER)
        if answer:
            self.click(answer, "dialog")
        self.wait_until(".reply", lambda texts: len(texts) > count, "answers " + line)
        return self.texts(".reply")[-1]

    def check_layout(self, name: str) -> None:
        """The page must fit the width of each screen, and follow the system's theme."""
        for screen in SCREENS:
            for scheme in ("dark", "light"):
                self.emulate(screen, scheme)
                self.wait_for("html.dark h1" if scheme == "dark" else "html:not(.dark) h1")
                self.browser.execute_script("scrollTo(0, 0)")
                if directory := os.environ.get("CAPSTAN_SCREENSHOTS"):
                    self.browser.save_screenshot(os.path.join(directory, "%s-%s-%s.png" % (name, screen, scheme)))
                assert self.browser.execute_script("return document.documentElement.scrollWidth <= innerWidth"), screen
                assert self.browser.execute_script("return document.getElementById('identity').checkVisibility()")
                assert self.browser.execute_script(CUT_PLACEHOLDERS) == [], screen


@contextlib.contextmanager
def open_console(context: Any) -> Iterator[Console]:
    """Fails at the end if a script has thrown or broken the content security policy, or if MARKUP became elements."""
    context.require_deep()
    console = Console()
    try:
        yield console
        assert console.texts("img, i") == []
    finally:
        with contextlib.ExitStack() as stack:
            stack.callback(console.browser.quit)
            log = console.browser.get_log("browser")
        print("the browser's last messages:", *(entry["message"] for entry in log[-10:]), sep="\n")
        errors = [entry for entry in log if entry["source"] != "network"]
        assert not errors, errors
