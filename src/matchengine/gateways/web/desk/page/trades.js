// The trades of a market with their parties, for an operator: of all accounts or of one, a page at a time.

import { NOT_KEPT, noneKept } from "./api.js";
import { byId, element, setOptions, timeOf } from "./dom.js";
import { grouped } from "./figures.js";
import { Source } from "./freshness.js";
import { PageButtons } from "./pages.js";
import { Poll } from "./poll.js";
import { isContract } from "./products.js";
import { Table } from "./table.js";

const ROWS = 10;
/** Slowly enough to find a trade and click on it. */
const EVERY_MS = 5000;
/** The accounts from here on are those of a venue's order flow. */
export const FIRST_FLOW_ACCOUNT = 1_000_000_000;

function party(account, name) {
  if (!name) return account >= FIRST_FLOW_ACCOUNT ? ["Order flow", "quiet"] : account;
  // A name that is written from right to left must not move its neighbours.
  return [element("span", {}, element("bdi", {}, name), ` (${account})`), "party"];
}

const inWords = (account, name) => (name ? `${name} (${account})` : `account ${account}`);

const TRADE = {
  Trade: ({ id, busted }) => (busted ? [`${id}, busted`, "gone"] : id),
  Time: ({ time }) => [timeOf(time), "quiet"],
  Price: ({ price }) => grouped(price),
  Quantity: ({ qty }) => grouped(qty),
  Buyer: ({ buyer, buyerName }) => party(buyer, buyerName),
  Seller: ({ seller, sellerName }) => party(seller, sellerName),
};

/** The reason for a refusal takes the place of the rows, because it is usually an account that is still being typed. */
function noneIfRefused(error) {
  const isRefused = error.status === 400 && error.code !== NOT_KEPT;
  return isRefused ? Object.assign([], { why: `Not read: ${error.message}.` }) : noneKept(error);
}

export class Trades {
  /** `bust` is the dialog that busts a trade. */
  constructor(signer, bust) {
    this.signer = signer;
    /** For each page behind the newest, up to the one that is shown: the trade before which it ends. */
    this.pages = [];
    this.pageButtons = new PageButtons({
      "newer-trades": () => this.turnTo(this.pages.slice(0, -1)),
      "older-trades": () => this.turnTo([...this.pages, this.table.items.at(-1).id]),
    });
    this.table = new Table("all-trades", TRADE, {
      key: ({ id }) => id,
      name: ({ id }) => `trade ${id}`,
      none: "No such trades in this market.",
      offers: ({ busted }) => (busted || this.isInContract() ? [] : ["Bust"]),
      actions: {
        Bust: ({ id, qty, price, buyer, buyerName, seller, sellerName }) => {
          const what = `${inWords(buyer, buyerName)} bought ${qty} at ${price} from ${inWords(seller, sellerName)}`;
          bust.open({ tradeId: id, about: `Trade ${id}: ${what}` });
        },
      },
    });
    this.poll = new Poll(() => this.read(), EVERY_MS, new Source("busts-panel"));
    byId("trades-symbol").onchange = byId("trades-account").oninput = () => this.turnTo([]);
  }

  /** Let the operator choose among these rows of `/markets`. */
  offer(markets) {
    this.markets = markets;
    const select = byId("trades-symbol");
    const before = select.value;
    setOptions(select, markets.map(({ symbol }) => symbol));
    if (select.value !== before) this.turnTo([]);
  }

  /** A trade in a contract cannot be busted. */
  isInContract() {
    return this.markets.some((market) => market.symbol === byId("trades-symbol").value && isContract(market));
  }

  showAccount(account) {
    byId("trades-account").value = account;
    this.turnTo([]);
    byId("busts-panel").scrollIntoView({ block: "center" });
  }

  turnTo(pages) {
    this.pages = pages;
    this.tell("Reading …");
    this.poll.soon();
  }

  tell(why) {
    this.table.show(Object.assign([], { why }));
    this.pageButtons.allow(false, false);
  }

  show(trades, hasOlder) {
    this.table.show(trades);
    this.pageButtons.allow(this.pages.length > 0, hasOlder);
  }

  async read() {
    const { pages } = this;
    const [symbol, account] = [byId("trades-symbol").value, byId("trades-account").value.trim()];
    if (!symbol) return this.tell("There is no market yet.");
    // One more than is shown tells whether there is another page.
    const wanted = Object.entries({ symbol, account, before: pages.at(-1), limit: ROWS + 1 });
    const values = Object.fromEntries(wanted.filter(([, value]) => value));
    const trades = await this.signer.read("/operator/trades", values).catch(noneIfRefused);
    const hasOlder = trades.reverse().splice(ROWS).length > 0;
    if (pages === this.pages) this.show(trades, hasOlder);
  }
}
