// Adds live updates, filtering as you type and wallet signatures to pages that also work as plain forms.
"use strict";

const [notice, filter, wallet, statement] = ["notice", "filter", "wallet", "statement"].map((id) => document.getElementById(id));
const REFRESH_MS = 3000;
const TIMEOUT_MS = 15000;
const TYPING_MS = 200;
const liveParts = (root) => [...root.querySelectorAll("[data-live]")];
let timer, running, signedOut;

function warn(text) {
  notice.textContent = text;
  liveParts(document).forEach((part) => part.classList.toggle("stale", text !== ""));
}

// Changes only the nodes that differ, so that focus, selection and scroll positions stay.
function patch(shown, fresh) {
  if (shown.isEqualNode(fresh)) return;
  if (!shown.cloneNode().isEqualNode(fresh.cloneNode()) || shown.childNodes.length !== fresh.childNodes.length) {
    shown.replaceWith(fresh);
    return;
  }
  const children = [...shown.childNodes];
  [...fresh.childNodes].forEach((child, at) => patch(children[at], child));
}

// Polls instead of streaming: a browser opens at most six connections to a host, and a stream per tab would use them up.
async function refresh() {
  const own = (running = new AbortController());
  const timeout = setTimeout(() => own.abort(), TIMEOUT_MS);
  try {
    const response = await fetch(location.href, { headers: { "Orama-Refresh": "1" }, signal: own.signal });
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    const fresh = liveParts(page);
    signedOut = page.querySelector("input[name=key]") !== null;
    if (signedOut) {
      warn("Out of date: you are signed out. Reload the page to sign in.");
    } else if (!response.ok) {
      warn(`Out of date: ${page.getElementById("problem")?.textContent ?? response.status}`);
    } else if (fresh.length !== liveParts(document).length) {
      location.reload(); // The gateway was updated.
    } else {
      warn("");
      liveParts(document).forEach((part, at) => patch(part, fresh[at]));
    }
  } catch {
    // A gateway that loses power closes nothing, so this is also the timeout.
    if (running === own) warn("Out of date: the gateway is unreachable. Retrying.");
  }
  clearTimeout(timeout);
  if (running === own) schedule(REFRESH_MS);
}

function schedule(delay) {
  running?.abort();
  running = undefined;
  clearTimeout(timer);
  if (!document.hidden && !signedOut) timer = setTimeout(refresh, delay);
}

async function sign() {
  const [address] = await ethereum.request({ method: "eth_requestAccounts" });
  const hex = (text) => "0x" + [...new TextEncoder().encode(text)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const signed = (text) => ethereum.request({ method: "personal_sign", params: [hex(text), address] });
  if (statement) {
    wallet.form.signature.value = await signed(statement.textContent);
    return;
  }
  const { text, credential, detail } = await (await fetch(`/page/statement/${address}`)).json();
  if (!text) throw new Error(detail);
  wallet.form.key.value = credential + (await signed(text));
  wallet.form.submit();
}

if (liveParts(document).length > 0) {
  schedule(REFRESH_MS);
  document.addEventListener("visibilitychange", () => schedule(0));
}
filter?.addEventListener("input", () => {
  history.replaceState(null, "", `?${new URLSearchParams(new FormData(filter))}`);
  schedule(TYPING_MS);
});
if (wallet && window.ethereum) {
  wallet.hidden = false;
  wallet.onclick = () => sign().catch((error) => warn(`The wallet did not sign: ${error.message}`));
}
