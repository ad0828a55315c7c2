// Keeps old figures from looking current: a banner names what has failed, and the panels that depend on it turn grey.

import { byId, setText, timeOf } from "./dom.js";

const sources = [];
let note = "";
let cause = "";

/** A poll or a socket, which keeps the panels with these ids up to date. */
export class Source {
  constructor(...panels) {
    this.panels = panels;
    /** While it fails: the `message`, and `sinceMs`. */
    this.failure = null;
    sources.push(this);
  }

  fail({ message }) {
    this.failure = { message, sinceMs: this.failure?.sinceMs ?? Date.now() };
    render();
  }

  succeed() {
    if (!this.failure) return;
    this.failure = null;
    render();
  }
}

/** Set what the banner says while nothing fails. */
export function tell(text) {
  note = text;
  render();
}

/** Set what is known to make requests fail, or "".  A request that gets no answer cannot tell that by itself. */
export function blame(text) {
  if (text === cause) return;
  cause = text;
  render();
}

function render() {
  const failing = sources.filter(({ failure }) => failure);
  failing.sort((one, other) => one.failure.sinceMs - other.failure.sinceMs);
  const why = failing[0]?.failure.message.replace(/\.$/, "");
  setText("connection", why ? `Not live: ${cause || why}. Trying again …` : note);
  for (const id of sources.flatMap(({ panels }) => panels)) {
    const first = failing.find(({ panels }) => panels.includes(id));
    if (first) byId(id).dataset.old = `Not updated since ${timeOf(first.failure.sinceMs)}`;
    else delete byId(id).dataset.old;
  }
}
