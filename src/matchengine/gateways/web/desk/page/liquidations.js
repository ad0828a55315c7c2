// The banner that shows an account's latest liquidations, in every market, until the trader dismisses it.

import { byId, element, timeOf } from "./dom.js";
import { grouped, inCents } from "./figures.js";

const keyOf = ({ time, cost }) => `${time} ${cost}`;

export class Liquidations {
  constructor(apiKey) {
    this.stored = `matchengine-dismissed-${apiKey.slice(0, 8)}`;
    byId("dismiss-liquidations").onclick = () => {
      localStorage.setItem(this.stored, JSON.stringify(this.latest.map(keyOf)));
      byId("liquidations").hidden = true;
    };
  }

  /** Show the `liquidations` of `/wallet`. */
  show(latest, asset) {
    this.latest = latest;
    const dismissed = JSON.parse(localStorage.getItem(this.stored) ?? "[]");
    const texts = latest.filter((each) => !dismissed.includes(keyOf(each))).map((each) => inWords(each, asset));
    byId("liquidations").hidden = !texts.length;
    // A screen reader would repeat an alert that is set again.
    if (byId("liquidated").textContent === texts.join("")) return;
    byId("liquidated").replaceChildren(...texts.map((text) => element("p", {}, text)));
  }
}

function inWords({ time, fills, cost, toInsuranceFund }, asset) {
  const rest = toInsuranceFund > 0 ? `, including the last ${inCents(toInsuranceFund)} of the margin for the insurance fund` : "";
  return `${timeOf(time)}: ${fills.map(takeover).join(" ")} That cost ${inCents(cost)} ${asset}${rest}.`;
}

function takeover({ symbol, side, qty, price }) {
  return `Your ${side === "SELL" ? "long" : "short"} position of ${grouped(qty)} ${symbol} was taken over at ${grouped(price)}.`;
}
