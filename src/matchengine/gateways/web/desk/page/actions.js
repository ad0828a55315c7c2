// Who did what: the actions of operators, from the journal, the newest first.

import { byId, setText, timeOf } from "./dom.js";
import { attempt } from "./forms.js";
import { Source } from "./freshness.js";
import { Poll } from "./poll.js";
import { Table } from "./table.js";

const PATH = "/operator/actions";
const EVERY_MS = 5000;
const ACTION = {
  Time: ({ time }) => [timeOf(time), "quiet"],
  Who: ({ who }) => who,
  What: ({ what }) => [what, what.endsWith("(no effect)") ? "gone" : ""],
};

export class Actions {
  constructor(signer) {
    this.signer = signer;
    /** A part of the log without a gap, in the form of an answer. */
    this.known = null;
    this.table = new Table("actions", ACTION, { key: ({ index }) => index, none: "No actions." });
    this.poll = new Poll(() => this.readNewer(), EVERY_MS, new Source("actions-panel"));
    byId("older").onclick = () => attempt(() => this.readOlder(), "Not read");
  }

  async readNewer() {
    const newer = await this.signer.read(PATH, this.known ? { after: this.known.until } : {});
    this.show(this.known && !newer.more ? joined(this.known, newer) : newer);
  }

  async readOlder() {
    const { after } = this.known;
    const older = await this.signer.read(PATH, { before: after + 1 });
    if (after === this.known.after) this.show(joined(older, this.known));
    return "";
  }

  show(known) {
    this.known = known;
    this.table.show(known.actions.toReversed());
    setText("since", known.more && known.since ? `since ${timeOf(known.since)}` : "");
    byId("older").hidden = !known.more;
  }
}

const joined = (older, newer) => ({ ...older, actions: [...older.actions, ...newer.actions], until: newer.until });
