"""Headless Chromium drives the console. CAPSTAN_SCREENSHOTS names a directory for a picture of each step."""

import contextlib
import os
import shutil
import threading
from urllib.parse import quote

import pytest

from testbed.cluster import DEADLINE_S
from testbed.harness import Skip, wait_for
from testbed.http_client import Api, http_cluster

CHROMIUM_FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
                  "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server",
                  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
MARKUP = "<img src=x onerror=alert(1)><i>text</i>"


class Console:
    def __init__(self):
        webdriver = pytest.importorskip("selenium.webdriver")
        if not shutil.which("chromedriver"):
            raise Skip("chromedriver is not on the PATH")
        options = webdriver.ChromeOptions()
        for flag in CHROMIUM_FLAGS + (["--no-sandbox"] if os.geteuid() == 0 else []):
            options.add_argument(flag)
        self.browser = webdriver.Chrome(service=webdriver.chrome.service.Service(shutil.which("chromedriver")),
                                        options=options)
        size = {"width": 1280, "height": 756, "deviceScaleFactor": 1, "mobile": False}
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)

    def close(self):
        self.browser.quit()

    def texts(self, selector):
        script = "return [...document.querySelectorAll(arguments[0])].map((found) => found.textContent)"
        return self.browser.execute_script(script, selector)

    def wait_for(self, selector, text):
        wait_for(lambda: text in "|".join(self.texts(selector)), "%s shows %r" % (selector, text), DEADLINE_S, 0.3)

    def submit(self, field, text):
        element = self.browser.find_element("id", field)
        element.clear()
        element.send_keys(text + "\n")

    def screenshot(self, name):
        if directory := os.environ.get("CAPSTAN_SCREENSHOTS"):
            self.browser.save_screenshot(os.path.join(directory, name + ".png"))


@contextlib.contextmanager
def traffic(node):
    stopped = threading.Event()

    def write(level):
        with node.connect() as client:
            while not stopped.wait(0.02):
                client.call("CONSISTENCY", level, "TIMEOUT", 1000, "INCR", "visits:" + level)

    threads = [threading.Thread(target=write, args=(level,)) for level in ("STRONG", "EVENTUAL", "LOCAL")]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stopped.set()
        for thread in threads:
            thread.join()


def resolve_conflicts(cluster, console):
    cluster.isolate(cluster["n3"])
    for node, key, value in (("n1", "cart:7", "apple, bread"), ("n3", "cart:7", "apple, plum"),
                             ("n1", MARKUP, MARKUP), ("n3", MARKUP, "plain")):
        Api(cluster[node]).expect(200, "PUT /kv/%s?consistency=local" % quote(key), value)
    cluster.heal()
    console.submit("key", MARKUP)
    console.wait_for("#key-state", "conflict: 2 siblings")
    console.browser.find_element("xpath", "//div[div/code[contains(., 'onerror')]]/button").click()
    console.wait_for("#key-state", "3 replicas agree")
    assert console.texts("code") == [MARKUP] * 3 and console.texts("img, i") == []
    console.submit("key", "cart:7")
    console.wait_for("#key-state", "conflict: 2 siblings")
    for level in ("strong", "eventual", "local"):
        console.wait_for(".%s b" % level, "s|")  # a latency
    console.screenshot("conflict")
    console.submit("value", "apple, bread, plum")
    console.wait_for("#key-state", "3 replicas agree")
    assert cluster.insist(cluster["n2"], "GET", "cart:7").value == b"apple, bread, plum"


def test_conflict_and_node_failure(context):
    context.require_deep()
    with contextlib.closing(Console()) as console:
        cluster = http_cluster(context, 3, {"shards": 3}, network="proxies")
        with traffic(cluster["n1"]):
            console.browser.get(Api(cluster["n1"]).url)
            console.wait_for("#health", "3 of 3 nodes up")
            console.wait_for("#nodes .badge", "leader|leader|leader")
            resolve_conflicts(cluster, console)
            cluster["n2"].kill()
            console.wait_for("#nodes .badge", "|down|")
            console.wait_for("#key-state", "2 replicas agree")
            console.wait_for("#health", "2 of 3 nodes up")
            console.screenshot("node-down")
        assert console.browser.get_log("browser") == []
        cluster["n1"].call("CONFIG", "SET", "requirepass", "secret")
        console.browser.get(Api(cluster["n1"]).url.replace("//", "//default:secret@"))
        console.wait_for("#health", "2 of 3 nodes up")
        cluster["n1"].kill()
        console.wait_for("#health", "this node does not answer")
