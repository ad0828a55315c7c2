// A trader's balances, and the orders, fills and stops in the market that is shown: read once, and continued by events.

import { noneKept } from "./api.js";
import { byId, element, timeOf } from "./dom.js";
import { KEYS, changesOf } from "./events.js";
import { grouped, inSteps, mean, profitOf, trimmed } from "./figures.js";
import { Source } from "./freshness.js";
import { idCell, sideCell } from "./orders.js";
import { Poll } from "./poll.js";
import { apiSymbolOf, isContract, productOf } from "./products.js";
import { kindOf, reasonOf, statusOf } from "./states.js";
import { Table } from "./table.js";

const ROWS = 50;
/** For what no event tells, such as the move of a trailing stop. */
const EVERY_MS = 30_000;
/** A bot can cause many more events than anyone can read. */
const DRAW_MS = 100;

/** In Binance's form, a pegged order has no `price`. */
const priceOf = ({ price, peggedPrice }) => peggedPrice ?? price;
const averageOf = ({ avgPrice, cummulativeQuoteQty, executedQty }) => avgPrice ?? cummulativeQuoteQty / executedQty;
const idOf = ({ id, orderId }) => BigInt(id ?? orderId);
const newestFirst = (one, other) => Number(idOf(other) - idOf(one));
/** In one contract, the ids of orders in the book are far above those of conditional orders. */
const latestFirst = (one, other) => other.time - one.time || newestFirst(one, other);

const ORDER = {
  Order: ({ orderId }) => idCell(orderId),
  Time: ({ time }) => [timeOf(time), "quiet"],
  Side: (order) => sideCell(order.side === "BUY"),
  Type: (order) => [`${kindOf(order).join(", ")}${order.reduceOnly ? "\nreduce-only" : ""}`, order.type === "LIQUIDATION" ? "sell" : ""],
  Price: (order) => {
    const { price, stopPrice } = order;
    const limitOrAverage = Number(price) ? grouped(price) : averageOf(order) > 0 && mean(averageOf(order));
    return [limitOrAverage, Number(stopPrice) && `stop\u00a0${grouped(stopPrice)}`].filter(Boolean).join("\n") || "–";
  },
  Quantity: ({ origQty, closePosition, stopPrice }) => (closePosition && Number(stopPrice) ? "Whole position" : grouped(origQty)),
  Filled: ({ executedQty }) => grouped(executedQty),
};
const PAST_ORDER = {
  ...ORDER,
  Status: (state) => element("span", {}, statusOf(state), element("span", { className: "why" }, reasonOf(state))),
};
const FILL = {
  Trade: ({ id }) => id,
  Time: ({ time }) => [timeOf(time), "quiet"],
  Side: ({ isBuyer, buyer, isBusted }) => {
    const [text, colour] = sideCell(isBuyer ?? buyer);
    return isBusted ? [`${text}, busted`, "quiet"] : [text, colour];
  },
  Order: ({ orderId }) => idCell(orderId),
  Price: ({ price }) => grouped(price),
  Quantity: ({ qty }) => grouped(qty),
  Fee: ({ commission, commissionAsset }) => `${trimmed(commission)} ${commissionAsset}`,
};
const FILL_IN_CONTRACT = { ...FILL, Profit: ({ realizedPnl }) => (Number(realizedPnl) ? profitOf(realizedPnl) : "–") };
const BALANCE = {
  Asset: ({ asset }) => asset,
  Free: ({ free }) => trimmed(free),
  Locked: ({ locked }) => trimmed(locked),
};

export class Lists {
  /** `actions` are the buttons of an open order.  `onShown(balances, orders, stops)` gets the rows after each change. */
  constructor(signer, news, actions, onShown) {
    this.signer = signer;
    this.news = news;
    this.onShown = onShown;
    /** For each list that was read, its rows by their keys. */
    this.known = {};
    /** During a read, the changes that its responses may lack. */
    this.recent = null;
    const key = KEYS.orders;
    const name = ({ orderId }) => `order ${orderId}`;
    this.tables = {
      orders: new Table("orders", ORDER, { key, actions, name, none: "No open orders in this market." }),
      history: new Table("history", PAST_ORDER, { key, none: "No orders in this market yet." }),
      balances: new Table("balances", BALANCE, { none: "No funds yet. An operator can deposit some." }),
    };
    this.poll = new Poll(() => this.read(), EVERY_MS, new Source("balances-panel", "orders-panel", "waiting-stops"));
    byId("lists").onchange = () => this.poll.soon();
  }

  /** Forget the rows of the market that was shown, and be for this row of `/markets`. */
  begin(market) {
    this.market = market;
    this.known = {};
    const columns = isContract(market) ? FILL_IN_CONTRACT : FILL;
    this.tables.fills = new Table("fills", columns, { key: KEYS.fills, none: "No fills in this market yet." });
    for (const name of ["orders", "history", "fills"]) this.tables[name].clear();
    byId("cancel-all").disabled = true;
  }

  async read() {
    const { signer, market } = this;
    if (!market) return;
    const symbol = apiSymbolOf(market);
    const { api, fills } = productOf(market);
    // The past is dear, so only the list that is shown is read.
    const chosen = byId("lists").elements.list.value;
    const ofPast = { history: ["/orders", { symbol: market.symbol }], fills: [fills, { symbol, limit: ROWS }] }[chosen];
    const recent = (this.recent = []);
    const [{ balances }, orders, past, stops] = await Promise.all([
      signer.read("/api/v3/account", { omitZeroBalances: true }),
      signer.read(`${api}/openOrders`, { symbol }),
      ofPast && signer.read(...ofPast).catch(noneKept),
      isContract(market) ? signer.read("/fapi/v1/openAlgoOrders", { symbol }) : [],
    ]).finally(() => (this.recent = null));
    if (market !== this.market) return;
    const lists = Object.entries({ balances, orders, stops, ...(past && { [chosen]: past }) });
    this.known = Object.fromEntries(lists.map(([name, rows]) => [name, new Map(rows.map((row) => [KEYS[name](row), row]))]));
    this.whyNoPast = past?.why;
    for (const change of recent) this.apply(change);
    this.draw();
  }

  /** Take an event of the spot market or of futures.  A pair and a contract can have the same symbol. */
  take(event, product) {
    const isOfShownMarket = ({ market, symbol }) => {
      if (market) return market === this.market.symbol;
      return product === productOf(this.market) && symbol === apiSymbolOf(this.market);
    };
    const changes = changesOf(event).filter(({ list, row }) => list === "balances" || isOfShownMarket(row));
    this.recent?.push(...changes);
    for (const change of changes) this.apply(change);
    this.timer ??= setTimeout(() => this.draw(), DRAW_MS);
  }

  apply({ list, row, isGone }) {
    const rows = this.known[list];
    if (!rows) return;
    const key = KEYS[list](row);
    const before = rows.get(key);
    // An event has its own time, and the row keeps that of its beginning.
    const times = before && { time: before.time, createTime: before.createTime };
    if (isGone) rows.delete(key);
    else rows.set(key, { ...before, ...row, ...times });
  }

  draw() {
    this.timer = null;
    if (!this.known.orders) return;
    const rowsOf = (name) => [...this.known[name].values()];
    const shown = (rows) => rows.map((row) => inSteps({ ...row, price: priceOf(row) }, this.market));
    const orders = shown(rowsOf("orders")).sort(newestFirst);
    this.tables.orders.show(orders);
    this.tables.balances.show(rowsOf("balances"));
    for (const name of ["history", "fills"]) {
      if (!this.known[name]) {
        this.tables[name].clear();
        continue;
      }
      const rows = rowsOf(name).sort(latestFirst);
      for (const older of rows.splice(ROWS)) this.known[name].delete(KEYS[name](older));
      const told = name === "history" ? rows.map((state) => this.news.explained(state)) : rows;
      this.tables[name].show(Object.assign(shown(told), { why: this.whyNoPast }));
    }
    byId("cancel-all").disabled = !orders.length;
    this.onShown(rowsOf("balances"), orders, rowsOf("stops"));
  }
}
