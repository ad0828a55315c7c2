// The ranking of accounts by their profit, for a projector.  It needs no key.

import { Signer, get, useKey } from "./api.js";
import { byId, element, setText, timeOf } from "./dom.js";
import { grouped, profitOf } from "./figures.js";
import { Source, tell } from "./freshness.js";
import { storedKey } from "./login.js";
import { Poll } from "./poll.js";
import { offerThemes } from "./theme.js";

const EVERY_MS = 1000;
/** A column has this many rows at most, as long as another one fits beside it. */
const [ROWS, COLUMNS] = [12, 3];
/** More prices would not fit into the heading. */
const PRICES = 3;

async function read() {
  const { asset, time, rows, leftOut, marks } = await get("/ranking").catch(explain);
  const largest = Math.max(0, ...rows.map(({ profit }) => Math.abs(profit)));
  const columns = Math.min(COLUMNS, Math.ceil(rows.length / ROWS)) || 1;
  byId("ranking").style.setProperty("--rows", Math.ceil(rows.length / columns) || 1);
  byId("ranking").style.setProperty("--columns", columns);
  byId("ranking").replaceChildren(...rows.map((each) => place(each, largest)));
  const prices = Object.entries(marks).map(([symbol, price]) => `${symbol} at ${grouped(price)}`);
  const about = [`Profit${asset ? ` in ${asset}` : ""}`, ...(prices.length > PRICES ? [] : prices), timeOf(time)];
  setText("about", about.join(" · "));
  setText("left-out", leftOut.map((why) => `Incomplete. Not counted: ${why}.`).join("\n"));
  tell("");
  byId("csv").hidden = false;
}

function place({ rank, account, name, profit, hasTraded }, largest) {
  const [text, colour] = hasTraded ? profitOf(profit, largest) : ["no trades", "idle"];
  const item = element(
    "li",
    { value: rank, className: `${colour} ${rank <= 3 && profit > 0 ? "top" : ""}` },
    element("span", { className: "rank" }, hasTraded ? rank : "–"),
    element("span", { className: "name" }, name || `Account ${account}`),
    element("span", { className: "profit" }, text),
  );
  item.style.setProperty("--share", `${(100 * Math.abs(profit)) / (largest || 1)}%`);
  return item;
}

function explain(error) {
  if (error.status === 404) error.message = "this gateway has no ranking. It gets one with: matchengine web --ranking 1-30";
  throw error;
}

offerThemes();
const { key, secret } = storedKey();
if (key) useKey(await Signer.create(key, secret));
new Poll(read, EVERY_MS, new Source("ranking"));
