// A trader's balances, and the orders, fills and stops in the market that is shown: read once, and continued by events.

import { noneKept } from "./api.js";
import { byId, inWords, timeOf } from "./dom.js";
import { KEYS, changesOf } from "./events.js";
import { grouped, inSteps, mean, profitOf, trimmed } from "./figures.js";
import { Source } from "./freshness.js";
import { idCell, isLiquidation, sideCell, typeInWords } from "./orders.js";
import { Poll } from "./poll.js";
import { apiSymbolOf, isContract, productOf } from "./products.js";
import { Table } from "./table.js";

const ROWS = 50;
/** For what no event tells, such as a block or the move of a trailing stop. */
const EVERY_MS = 30_000;
/** A bot can cause many more events than anyone can read. */
const DRAW_MS = 100;
const STATUSES = { NEW: "Open", PARTIALLY_FILLED: "Partly filled", CANCELED: "Cancelled", EXPIRED_IN_MATCH: "Expired" };

/** In Binance's form, a pegged order has no `price`. */
const priceOf = ({ price, peggedPrice }) => peggedPrice ?? price;
const averageOf = ({ avgPrice, cummulativeQuoteQty, executedQty }) => avgPrice ?? cummulativeQuoteQty / executedQty;
const newestFirst = (one, other) => Number(BigInt(other.id ?? other.orderId) - BigInt(one.id ?? one.orderId));

const ORDER = {
  Order: ({ orderId }) => idCell(orderId),
  Time: ({ time }) => [timeOf(time), "quiet"],
  Side: (order) => sideCell(order.side === "BUY"),
  Type: ({ type, timeInForce, reduceOnly, clientOrderId, positionSide }) => {
    if (positionSide && isLiquidation(clientOrderId)) return ["Liquidation", "sell"];
    return `${typeInWords(type)} ${timeInForce === "GTC" ? "" : timeInForce}${reduceOnly ? "\nreduce-only" : ""}`;
  },
  Price: (order) => {
    const { price, stopPrice } = order;
    const limitOrAverage = Number(price) ? grouped(price) : averageOf(order) > 0 && mean(averageOf(order));
    return [limitOrAverage, Number(stopPrice) && `stop ${grouped(stopPrice)}`].filter(Boolean).join("\n") || "–";
  },
  Quantity: ({ origQty }) => grouped(origQty),
  Filled: ({ executedQty }) => grouped(executedQty),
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
  constructor(signer, actions, onShown) {
    this.signer = signer;
    this.onShown = onShown;
    /** For each list that was read, its rows by their keys. */
    this.known = {};
    /** During a read, the changes that its responses may lack. */
    this.recent = null;
    const key = KEYS.orders;
    const name = ({ orderId }) => `order ${orderId}`;
    const status = { Status: ({ status }) => STATUSES[status] ?? inWords(status) };
    this.tables = {
      orders: new Table("orders", ORDER, { key, actions, name, none: "No open orders in this market." }),
      history: new Table("history", { ...ORDER, ...status }, { key, none: "No orders in this market yet." }),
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
    const path = { history: `${api}/allOrders`, fills }[chosen];
    const recent = (this.recent = []);
    const [{ balances, canTrade }, orders, past, stops] = await Promise.all([
      signer.read("/api/v3/account", { omitZeroBalances: true }),
      signer.read(`${api}/openOrders`, { symbol }),
      path && signer.read(path, { symbol, limit: ROWS }).catch(noneKept),
      isContract(market) ? signer.read("/fapi/v1/openAlgoOrders", { symbol }) : [],
    ]).finally(() => (this.recent = null));
    if (market !== this.market) return;
    const lists = Object.entries({ balances, orders, stops, ...(past && { [chosen]: past }) });
    this.known = Object.fromEntries(lists.map(([name, rows]) => [name, new Map(rows.map((row) => [KEYS[name](row), row]))]));
    this.whyNoPast = past?.why;
    for (const change of recent) this.apply(change);
    byId("blocked").hidden = canTrade;
    this.draw();
  }

  /** Take an event of the spot market or of futures.  A pair and a contract can have the same symbol. */
  take(event, product) {
    const isOfShownMarket = ({ symbol }) => product === productOf(this.market) && symbol === apiSymbolOf(this.market);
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
      const rows = rowsOf(name).sort(newestFirst);
      for (const older of rows.splice(ROWS)) this.known[name].delete(KEYS[name](older));
      this.tables[name].show(Object.assign(shown(rows), { why: this.whyNoPast }));
    }
    byId("cancel-all").disabled = !orders.length;
    this.onShown(rowsOf("balances"), orders, rowsOf("stops"));
  }
}
