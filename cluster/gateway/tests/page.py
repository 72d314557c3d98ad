"""Uses the fleet page by keyboard alone, for host_people.rs, which plays the cluster and the wallet's key. Leaves screenshots."""
import json, ssl, sys, urllib.error, urllib.request

from selenium import webdriver
from selenium.common.exceptions import WebDriverException
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.support.ui import WebDriverWait

url, key, read_key, stolen, owner, pictures = sys.argv[1:]
ENTER, TAB = webdriver.Keys.ENTER, webdriver.Keys.TAB
# EIP-1193, as a wallet's extension offers it.
WALLET = """window.ethereum = { request: ({ method, params }) => method == "personal_sign"
    ? new Promise((done) => (window.asked = { text: params[0], done })) : Promise.resolve(["%s"]) }""" % owner.lower()


def ask(wish):
    print(json.dumps(wish), flush=True)
    return input()


def until(holds, what):
    return WebDriverWait(browser, 60, 0.1, [WebDriverException]).until(lambda _: holds(), what)


def text():
    return browser.find_element("tag name", "body").text


def sees(words):
    until(lambda: words in text(), words)


def keys(*pressed):
    webdriver.ActionChains(browser).send_keys(*pressed).perform()


def reach(name):
    until(lambda: browser.switch_to.active_element.accessible_name.strip() == name or keys(TAB), name)


def press(name):
    reach(name)
    keys(ENTER)


def sign_in(key):
    reach("API key")
    keys(key, ENTER)


def wallet_signs():
    asked = until(lambda: browser.execute_script("return window.asked?.text"), "a text to sign")
    browser.execute_script("asked.done(arguments[0])", ask(bytes.fromhex(asked[2:]).decode()))


def fits(name, width, height):
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", dict(width=width, height=height, deviceScaleFactor=1, mobile=False))
    assert browser.execute_script("return document.documentElement.scrollWidth") <= width, name
    browser.save_screenshot(f"{pictures}/{name}.png")


def status(path, origin, body=b""):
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
    browser.execute_cdp_cmd("Emulation.setScriptExecutionDisabled", dict(value=True))
    browser.get(url)
    sign_in("wrong")
    sees("the API key is wrong")
    assert stolen not in text()
    sign_in(read_key)
    sees("4 of 5 nodes healthy")
    assert "It was me" not in text() and status(f"/page/approve/{stolen}", url) == 403
    press("Sign out")
    sign_in(key)
    sees("It was me")
    assert status(f"/page/approve/{stolen}", "https://127.0.0.1:1") == 403
    assert status(f"/page/revoke/{stolen}", url, b"confirm=yes") == 400
    assert status("/v1/fleet/report", url, None) == 401
    press("It was me: approve")
    sees("is approved")

    browser.execute_cdp_cmd("Emulation.setScriptExecutionDisabled", dict(value=False))
    browser.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", dict(source=WALLET))
    browser.get(url)
    fits("page", 1200, 860)
    press("Sign out")
    press("Sign in with your wallet")
    wallet_signs()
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
    press("Revoke for good")
    sees("is revoked")
    press("Back to the fleet")
    sees("4 of 4 nodes healthy")
    ask("the gateway stops")
    sees("Out of date")
