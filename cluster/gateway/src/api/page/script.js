// What the fleet page does beyond plain forms: it follows the fleet, and has the browser's wallet sign.
"use strict";

const [fleet, notice, wallet, statement] = ["fleet", "notice", "wallet", "statement"].map((id) => document.getElementById(id));
const STALE_MS = 15000;
let source, timer;

function mark(stale) {
  fleet.classList.toggle("stale", stale);
  notice.textContent = stale ? "Out of date: the gateway does not answer, or you are signed out. Trying again." : "";
}

// A gateway that lost its power closes nothing.
function expectNews() {
  clearTimeout(timer);
  timer = setTimeout(() => { mark(true); follow(); }, STALE_MS);
}

function follow() {
  source?.close();
  source = new EventSource("/page/events");
  source.onerror = () => mark(true);
  source.addEventListener("fleet", ({ data }) => {
    const parts = new DOMParser().parseFromString(JSON.parse(data), "text/html").body.children;
    // Only what changed, so that the keyboard's focus stays.
    [...parts].forEach((part, at) => part.isEqualNode(fleet.children[at]) || fleet.children[at].replaceWith(part));
    mark(false);
    expectNews();
  });
  expectNews();
}

async function sign() {
  const [address] = await ethereum.request({ method: "eth_requestAccounts" });
  const hex = (text) => "0x" + [...new TextEncoder().encode(text)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const signed = (text) => ethereum.request({ method: "personal_sign", params: [hex(text), address] });
  if (statement) {
    wallet.form.signature.value = await signed(statement.textContent);
    return;
  }
  const { text, credential } = await (await fetch(`/page/statement/${address}`)).json();
  wallet.form.key.value = credential + (await signed(text));
  wallet.form.submit();
}

if (fleet) follow();
if (wallet && window.ethereum) {
  wallet.hidden = false;
  wallet.onclick = () => sign().catch((error) => (notice.textContent = `The wallet did not sign: ${error.message}`));
}
