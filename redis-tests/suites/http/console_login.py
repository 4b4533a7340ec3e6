"""The console's login page, in Chromium. The browser gets no credentials in advance."""

import base64

from testbed.clients.browser import ENTER, ESCAPE, open_console
from testbed.clients.http_client import http_server

PASSWORD = "sé:cret"
STORED = "return JSON.stringify([localStorage, sessionStorage, document.cookie, location.href])"


def test_logs_in_and_out(context):
    with open_console(context) as console:
        server, _ = http_server(context, {"requirepass": PASSWORD})
        console.visit(server, "commands", db=3)
        console.wait_for("#login", "Log in to Capstan")
        console.press(ESCAPE)
        console.enter("Password", "wrong" + ENTER)
        console.wait_for("#login .notice", "the password is wrong")
        assert console.texts("#login button") == ["Log in"] and console.texts("main *:not(noscript)") == []
        console.check_layout("login")
        console.enter("Password", PASSWORD + ENTER)
        console.wait_for("#identity", "default")
        assert console.run("SET k v") == "OK" and console.texts(".entry small")[0].startswith("db 3")
        stored = console.browser.execute_script(STORED)
        assert "cret" not in stored and base64.b64encode(("default:" + PASSWORD).encode()).decode() not in stored
        assert console.browser.get_cookies() == []
        console.check_layout("logged-in")
        console.click("?")
        console.click("Metrics", "dialog")
        console.wait_for("dialog pre", "# TYPE ")
        console.press(ESCAPE)
        console.wait_for_all("dialog h2", ["Keyboard"])
        console.press(ESCAPE)
        console.click("Log out")
        console.wait_for("#login", "Log in to Capstan")
        assert console.texts(".entry") == [] and "SET k" not in console.browser.execute_script(STORED)
        assert console.browser.execute_script(
            "return fetch('/cluster/nodes', {headers: {'X-Requested-With': 'test'}}).then((r) => r.status)") == 401


def test_a_changed_password_asks_again_and_keeps_an_edit(context):
    with open_console(context) as console:
        server, _ = http_server(context, {"requirepass": "old"})
        with server.connect() as admin:
            admin.pipeline([["AUTH", "old"], ["SET", "k", "before"]])
            console.visit(server, "keys", "default:old", key="k")
            console.click("Edit")
            console.enter("Value", "typed")
            admin.call("CONFIG", "SET", "requirepass", "new")
            console.wait_for("#login .notice", "password may have changed")
            console.check_layout("login-again")
            console.enter("Password", "new" + ENTER)
            console.wait_for_all("#login", [])
            console.submit("Save")
            assert admin.call("GET", "k").value == b"typed"
            console.wait_for("#health", "Healthy")


def test_a_user_logs_in_where_no_password_is_needed(context):
    with open_console(context) as console:
        server, _ = http_server(context, {"user": ["reader on >pw ~* +@read"]})
        console.visit(server, "commands")
        console.click("Log in")
        console.click("Cancel", "#login")
        assert console.run("SET k v") == "OK"
        console.click("Log in")
        console.enter("User", "reader")
        console.enter("Password", "pw" + ENTER)
        console.wait_for("#identity", "reader")
        assert "NOPERM" in console.run("SET k w")
        console.click("Log out")
        console.wait_for("#identity", "default")
