// The ranking of accounts by their profit, for a projector.  It needs no key.

import { get } from "./api.js";
import { byId, element, setText, timeOf } from "./dom.js";
import { profitOf } from "./figures.js";
import { Poll } from "./poll.js";
import { offerThemes } from "./theme.js";

const EVERY_MS = 1000;
/** A column has this many rows at most, as long as another one fits beside it. */
const [ROWS, COLUMNS] = [12, 3];

async function read() {
  const { asset, time, rows, leftOut } = await get("/ranking");
  const largest = Math.max(0, ...rows.map(({ profit }) => Math.abs(profit)));
  const columns = Math.min(COLUMNS, Math.ceil(rows.length / ROWS)) || 1;
  byId("ranking").style.setProperty("--rows", Math.ceil(rows.length / columns) || 1);
  byId("ranking").style.setProperty("--columns", columns);
  byId("ranking").replaceChildren(...rows.map((each) => place(each, largest)));
  setText("about", `Profit${asset ? ` in ${asset}` : ""} at the last prices · ${timeOf(time)}`);
  setText("left-out", leftOut.map((why) => `Not counted: ${why}.`).join("\n"));
  setText("connection", "");
  byId("csv").hidden = false;
}

function place({ rank, account, name, profit }, largest) {
  const [text, colour] = profitOf(profit, largest);
  const item = element(
    "li",
    // Before the first trade all are first.
    { value: rank, className: `${colour} ${rank <= 3 && profit > 0 ? "top" : ""}` },
    element("span", { className: "rank" }, rank),
    element("span", { className: "name" }, name || `Account ${account}`),
    element("span", { className: "profit" }, text),
  );
  item.style.setProperty("--share", `${(100 * Math.abs(profit)) / (largest || 1)}%`);
  return item;
}

function tellFailure({ status, message }) {
  const none = "This gateway has no ranking. It gets one with: matchengine web --ranking 1-30";
  setText("connection", status === 404 ? none : `Not live: ${message}. Trying again …`);
}

offerThemes();
new Poll(read, EVERY_MS, tellFailure);
