"""Drives the fleet page by keyboard and saves screenshots. host_people.rs provides the cluster and the wallet's key."""
import json
import re
import ssl
import sys
import urllib.error
import urllib.request
from collections.abc import Callable
from typing import Any

from selenium import webdriver
from selenium.common.exceptions import TimeoutException, WebDriverException
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.support.ui import WebDriverWait

url, key, read_key, stolen, owner, pictures = sys.argv[1:]
ENTER, TAB = webdriver.Keys.ENTER, webdriver.Keys.TAB
# EIP-1193, as a wallet's extension offers it.
WALLET = """window.ethereum = { request: ({ method, params }) => method == "personal_sign"
    ? new Promise((done) => (window.asked = { text: params[0], done })) : Promise.resolve(["OWNER"]) }""".replace("OWNER", owner.lower())


def ask(wish: str) -> str:
    print(json.dumps(wish), flush=True)
    return input()


def until(holds: Callable[[], Any], what: str) -> Any:
    try:
        return WebDriverWait(browser, 60, 0.1, [WebDriverException]).until(lambda _: holds(), what)
    except TimeoutException:
        sys.exit(f"timed out waiting for {what!r} at {browser.current_url}:\n{text()}")


def text() -> str:
    return browser.find_element("tag name", "body").text


def sees(words: str) -> None:
    until(lambda: words in text(), words)


def keys(*pressed: str) -> None:
    webdriver.ActionChains(browser).send_keys(*pressed).perform()


def reach(name: str) -> None:
    until(lambda: browser.switch_to.active_element.accessible_name.strip() == name or keys(TAB), name)


def press(name: str) -> None:
    reach(name)
    keys(ENTER)


def sign_in(key: str) -> None:
    reach("API key")
    keys(key, ENTER)


def wallet_signs() -> str:
    asked = until(lambda: browser.execute_script("return window.asked?.text"), "a text to sign")
    statement = bytes.fromhex(asked[2:]).decode()
    browser.execute_script("asked.done(arguments[0])", ask(statement))
    return statement


def rows() -> list[str]:
    return [cell.text for cell in browser.find_elements("css selector", "tbody th")]


def cells(column: str) -> list[str]:
    """Read in one step, as a refresh may replace the elements."""
    return browser.execute_script("return [...document.querySelectorAll(`td[data-name='${arguments[0]}']`)].map((cell) => cell.innerText)", column)


def fits(name: str, width: int, height: int) -> None:
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False})
    assert browser.execute_script("return document.documentElement.scrollWidth") <= width, name
    browser.save_screenshot(f"{pictures}/{name}.png")


def status(path: str, origin: str, body: bytes | None = b"") -> int:
    cookie = browser.get_cookie("__Host-orama")
    assert cookie["httpOnly"] and cookie["secure"] and key not in cookie["value"]
    request = urllib.request.Request(url + path, body, {"Cookie": f"__Host-orama={cookie['value']}", "Origin": origin})
    try:
        return urllib.request.urlopen(request, context=ssl._create_unverified_context()).status
    except urllib.error.HTTPError as error:
        return error.code


options = webdriver.ChromeOptions()
options.accept_insecure_certs = True
for argument in ["--headless", "--no-sandbox", "--disable-dev-shm-usage", "--hide-scrollbars", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]:
    options.add_argument(argument)
with webdriver.Chrome(options=options, service=Service("/usr/bin/chromedriver")) as browser:
    browser.execute_cdp_cmd("Emulation.setScriptExecutionDisabled", {"value": True})
    browser.get(url)
    sign_in("wrong")
    sees("the API key is wrong")
    assert stolen not in text() and "mainnet" not in browser.page_source
    sign_in(read_key)
    sees("4 of 5 nodes healthy")
    assert "It was me" not in text() and status(f"/page/approve/{stolen}", url) == 403
    reach("Filter nodes")
    keys("lisb", ENTER)
    sees("Showing 1 of 5 nodes")
    press("Sign out")
    sign_in(key)
    sees("It was me")
    assert status(f"/page/approve/{stolen}", "https://127.0.0.1:1") == 403
    assert status(f"/page/revoke/{stolen}", url, b"confirm=yes") == 400
    assert status("/v1/fleet/report", url, None) == 401
    press("It was me: approve")
    sees("is approved")

    browser.execute_cdp_cmd("Emulation.setScriptExecutionDisabled", {"value": False})
    browser.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": WALLET})
    browser.get(url)
    assert browser.title.startswith("mainnet")
    until(lambda: any(cell.strip().endswith("s ago") for cell in cells("LAST SEEN")), "when the stolen node was last seen")
    assert cells("ADDRESS") and all(re.fullmatch(r"[0-9.]+\nmesh [0-9.]+", cell) for cell in cells("ADDRESS")), cells("ADDRESS")
    sees("1 node is fetching 1.3.0")
    sees("No backups are scheduled")
    # Each command has one row, the newest first, and a caller's markup stays text.
    assert [cell.split()[0] for cell in cells("COMMAND")] == ["node/approve", "node/approve", "operator/key", "operator/key"], cells("COMMAND")
    assert [cell[:3] for cell in cells("OUTCOME")] == ["200", "403", "400", "200"], cells("OUTCOME")
    assert "<i>x</i>" in cells("COMMAND")[2] and not browser.find_elements("css selector", "main i")
    fits("page", 1200, 940)

    reach("Filter nodes")
    keys("BERL")
    until(lambda: len(rows()) == 1, "one row")
    sees("all healthy; rqlite: audit, revision 0123456789ab")
    press(rows()[0])
    for words in ["vault-guardian", "48.0 MiB", "41% full", "generation 1", "fetching 1.3.0", "<b>peer</b> joined"]:
        sees(words)
    sees("audit, revision 0123456789ab")
    fits("page-node", 1200, 940)
    fits("page-node-phone", 360, 2000)
    reach("Search the log")
    keys("ERROR")
    until(lambda: "joined" not in text() and "ERROR" in text(), "only matching lines")
    browser.get(f"{url}/page/node/{stolen}")
    sees("It was me")
    sees("Cannot read the log")
    fits("page-node-unreachable", 1200, 700)
    browser.get(f"{url}/page/node/nowhere")
    sees("Next: orama node list lists the nodes")

    # Windows, which all stay visible. A browser opens at most six connections to a host.
    first = browser.current_window_handle
    browser.set_page_load_timeout(30)
    for _ in range(8):
        browser.switch_to.new_window("window")
        browser.get(url)
        loaded = browser.find_element("css selector", "p time").text
    until(lambda: browser.find_element("css selector", "p time").text != loaded, "the last window updates")
    for window in set(browser.window_handles) - {first}:
        browser.switch_to.window(window)
        browser.close()
    browser.switch_to.window(first)
    browser.get(url)

    press("Sign out")
    press("Sign in with your wallet")
    statement = wallet_signs()
    assert statement.startswith(f"{url.removeprefix('https://')} wants") and f"URI: {url}\n" in statement, statement
    sees(f"wallet {owner}")
    fits("page-phone", 360, 1100)
    reach("Revoke…")
    ask("a node turns hostile")
    sees("<img src=x>")
    keys(ENTER)  # the focus has stayed
    reach(f"Type {stolen} to confirm")
    keys(stolen)
    press("Sign with your wallet")
    wallet_signs()
    fits("page-revoke", 360, 760)
    press("Revoke permanently")
    sees("is revoked")
    press("Back to the fleet")
    sees("4 of 4 nodes healthy")
    ask("the gateway stops")
    sees("Out of date")
