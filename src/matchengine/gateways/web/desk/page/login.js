// The key that the visitor gives.  It is kept for this tab alone, and nothing but signatures leaves the browser.

import { RequestError, Signer, useKey } from "./api.js";
import { byId } from "./dom.js";
import { Form, attempt } from "./forms.js";

const STORED = "matchengine-key";
const FAILED = "Not logged in";
/** For errors whose texts are those of Binance. */
const ADVICE = new Map([
  [-1022, "the secret does not belong to this key"],
  [-2015, "the gateway does not know this key. It may be revoked, or made in another directory than the gateway's"],
]);

/** Offer the form, and use the key of this tab if it has one.  Calls `onLogin(signer, role)`, once at most. */
export function offerLogin(onLogin) {
  const form = new Form("key-form", FAILED, logIn);
  let hasLoggedIn = false;

  async function logIn({ key, secret }) {
    const signer = await Signer.create(key, secret);
    const { role, name, account } = await signer.read("/whoami").catch(advise);
    if (hasLoggedIn) return "";
    hasLoggedIn = true;
    useKey(signer);
    sessionStorage.setItem(STORED, JSON.stringify({ key, secret }));
    signer.onRefused = () => logOut({ why: "Logged out: this key is no longer valid. Ask for a new one." });
    form.form.reset();
    byId("name").textContent = name;
    byId("role").textContent = role === "trader" ? `account ${account}` : role;
    document.body.dataset.role = role;
    onLogin(signer, role);
    return "";
  }

  byId("log-out").onclick = () => logOut({});
  const stored = storedKey();
  if (stored.key) attempt(() => logIn(stored), FAILED, { tell: (...told) => form.tell(...told) });
  else form.tell(stored.why ?? "", true);
}

/** The `key` and the `secret` of this tab, or else `why` it has none. */
export const storedKey = () => JSON.parse(sessionStorage.getItem(STORED) ?? "{}");

/** A new document has nothing left of the account: no row, no socket and no answer on its way. */
function logOut(note) {
  sessionStorage.setItem(STORED, JSON.stringify(note));
  location.reload();
}

function advise(error) {
  throw ADVICE.has(error.code) ? new RequestError({ msg: ADVICE.get(error.code) }) : error;
}
