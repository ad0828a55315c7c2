// What an operator has to read before going on: a question, or the secret of a new key.

import { RequestError } from "./api.js";
import { byId } from "./dom.js";

/** Ask before a change.  Returns if the button `yes` is pressed, and throws RequestError otherwise. */
export async function ask(text, yes) {
  const dialog = byId("question");
  byId("question-text").textContent = text;
  byId("question-yes").textContent = yes;
  dialog.returnValue = "";
  dialog.showModal();
  await new Promise((resolve) => (dialog.onclose = resolve));
  if (!dialog.returnValue) throw new RequestError({ msg: "you went back, and nothing was sent" });
}

/** Show a new key, which only the dialog's button takes away, because its secret is shown once. */
export function showSecret(key) {
  const dialog = byId("secret");
  const form = byId("secret-form");
  for (const name of ["apiKey", "secret"]) {
    const field = form.elements[name];
    field.value = key[name];
    field.onfocus = () => getSelection().selectAllChildren(field);
  }
  form.elements.about.value = `Account ${key.account} ${key.name}`;
  // For browsers that do not know the attribute closedby.
  dialog.oncancel = (event) => event.preventDefault();
  // The secret is not kept in the document.
  dialog.onclose = () => form.reset();
  byId("secret-close").onclick = () => dialog.close();
  dialog.showModal();
}
