// Forms and dialogs that send something, and tell what has become of it.

import { RequestError } from "./api.js";
import { byId } from "./dom.js";
import { readingsOf } from "./figures.js";
import { notify } from "./notices.js";
import { holdBack, isUnanswered, once } from "./once.js";

export const REPEATING = "No answer yet. Asking again; it takes effect once at most …";

/** The outcome of a change is not known; the message says how to find out. */
export class UnknownOutcome extends Error {}

/**
 * Run `action(tell)`, and `tell` the sentence that it returns, or `failed` and why.  True if it has succeeded.
 * A sentence can come in a list with `isFailure`.  What is told on the way, and a failure, begin with `about`.
 */
export async function attempt(action, failed, { tell = notify, about = "" } = {}) {
  const tellAbout = (text, isFailure) => tell(about ? `${about} – ${text}` : text, isFailure);
  try {
    tell(...[await action(tellAbout)].flat());
    return true;
  } catch (error) {
    if (error instanceof UnknownOutcome) tellAbout(`No answer. ${error.message}`, true);
    else if (error instanceof RequestError) tellAbout(`${failed}: ${error.message.replace(/\.$/, "")}.`, true);
    else throw error;
    return false;
  }
}

export class Form {
  /**
   * `send(values, tell)` gets the fields that are filled in, and is an action as for `attempt`.  A form may have a
   * function `stepOf(name)`, which gives the tick or lot of a field, and `about()`, which names what it sends.
   */
  constructor(id, failed, send) {
    this.form = byId(id);
    this.fields = this.form.elements;
    const action = (tell) => {
      tell("Sending …");
      return send(this.values(), tell);
    };
    const submit = () => attempt(action, failed, { tell: (...told) => this.tell(...told), about: this.about?.() });
    this.form.onsubmit = async (event) => {
      event.preventDefault();
      if (await once(this.form, event.submitter?.textContent, submit)) this.onDone?.();
    };
  }

  /** While the cluster elects a leader, an answer takes seconds. */
  get isSending() {
    return isUnanswered(this.form);
  }

  /** The fields that are filled in, with numbers as the gateway takes them; RequestError if a number is unclear. */
  values() {
    const entered = [...new FormData(this.form)].map(([name, value]) => [name, value.trim()]);
    const read = ([name, value]) => [name, this.fields[name].inputMode === "decimal" ? this.number(name, value) : value];
    return Object.fromEntries(entered.filter(([, value]) => value).map(read));
  }

  number(name, typed) {
    const [one, other] = readingsOf(typed, this.stepOf?.(name));
    if (one && !other) return one;
    const why = one ? `can mean ${one} or ${other}; type the one that you mean` : "is not a number such as 1000 or 99.50";
    throw new RequestError({ msg: `${name.replace(/[A-Z]/g, " $&").toLowerCase()} ${typed} ${why}` });
  }

  tell(text, isFailure = false) {
    Object.assign(this.fields.answer, { textContent: text, className: isFailure ? "failure" : "" });
  }

  /** Show a field and send it, or neither. */
  offer(name, isOffered) {
    this.fields[name].disabled = this.fields[name].closest("label").hidden = !isOffered;
  }
}

/** A form in a dialog, which closes when it has succeeded. */
export class Dialog extends Form {
  constructor(id, failed, send) {
    super(id, failed, send);
    this.dialog = this.form.closest("dialog");
    this.fields.close.onclick = () => this.dialog.close();
  }

  /** Begin with these values in the fields and outputs. */
  open(values = {}) {
    // The answer that is still to come would be taken for that to the new values.
    if (this.isSending) holdBack(this.dialog.ariaLabel);
    else {
      this.form.reset();
      this.tell("");
      for (const [name, value] of Object.entries(values)) this.fields[name].value = value;
    }
    this.dialog.showModal();
  }

  tell(text, isFailure) {
    super.tell(text, isFailure);
    if (!this.dialog.open && this.isSending) notify(text, isFailure);
  }

  onDone() {
    this.dialog.close();
    notify(this.fields.answer.textContent);
  }
}
