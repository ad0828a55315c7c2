// A trader's positions in all contracts, and the stops that wait in the contract that is shown.

import { byId, element, timeOf, withNote } from "./dom.js";
import { grouped, inCents, inSteps, profitOf, readingsOf, rounded } from "./figures.js";
import { Dialog, attempt } from "./forms.js";
import { sideCell } from "./orders.js";
import { typeInWords } from "./states.js";
import { Table } from "./table.js";

const isLong = ({ positionAmt }) => positionAmt > 0;
const sizeOf = ({ positionAmt }) => positionAmt.replace("-", "");
const directionOf = (position) => (isLong(position) ? "Long" : "Short");
const nameOf = (position) => `${directionOf(position).toLowerCase()} ${position.symbol}`;
const priceCell = (name) => (position) => (Number(position[name]) ? rounded(position[name], position.market.tick) : "–");
/** The terms of an order that closes a position. */
const closing = (position) => ({ side: isLong(position) ? "SELL" : "BUY", positionSide: position.positionSide });
const orderFor = (position) => `${isLong(position) ? "Sell" : "Buy"} ${position.market.symbol}`;

/** Fees and funding change the margin of an isolated position. */
export function marginOf({ marginType, isolatedWallet, notional, leverage }) {
  return marginType === "isolated" ? Number(isolatedWallet) : Math.abs(notional) / leverage;
}

const POSITION = {
  Contract: ({ symbol, market, marginType, leverage }) => {
    const link = element("a", { href: `#${encodeURIComponent(market.symbol)}` }, symbol);
    return withNote(link, `${marginType} ${leverage}×`);
  },
  Size: (position) => [withNote(grouped(sizeOf(position)), directionOf(position)), isLong(position) ? "buy" : "sell"],
  Entry: priceCell("entryPrice"),
  Mark: priceCell("markPrice"),
  Liquidation: (position) => [priceCell("liquidationPrice")(position), "sell"],
  Margin: (position) => inCents(marginOf(position)),
  Profit: ({ unRealizedProfit }) => profitOf(unRealizedProfit),
};
const STOP = {
  Time: ({ createTime }) => [timeOf(createTime), "quiet"],
  Side: ({ side }) => sideCell(side === "BUY"),
  Type: ({ orderType }) => typeInWords(orderType),
  Trigger: ({ workingType, callbackRate, triggerPrice, warning }) => {
    const trigger = callbackRate ? `${callbackRate} %` : grouped(triggerPrice);
    const text = `${workingType === "MARK_PRICE" ? "mark" : "last"} ${trigger}`;
    return warning ? [withNote(text, "beyond liquidation"), "sell"] : text;
  },
  Price: ({ price }) => (Number(price) ? grouped(price) : "Market"),
  Quantity: (stop) => {
    if (stop.closePosition) return withNote("Whole position", effectInHedgeMode(stop));
    return withNote(grouped(stop.quantity), effectInHedgeMode(stop) || (stop.reduceOnly ? "reduce-only" : ""));
  },
};

/** What an order does to which of the two positions; "" in one-way mode. */
export function effectInHedgeMode({ side, positionSide }) {
  if (positionSide === "BOTH") return "";
  const adds = (side === "BUY") === (positionSide === "LONG");
  return `${adds ? "adds to" : "reduces"} ${positionSide.toLowerCase()}`;
}

export class Positions {
  constructor(trader, chart) {
    this.trader = trader;
    this.chart = chart;
    this.dialog = new Dialog("stop-form", "Not placed", (values, tell) => {
      return this.place(this.chosen, { ...values, closePosition: true }, tell);
    });
    this.dialog.stepOf = () => this.chosen.market.tick;
    this.dialog.about = () => orderFor(this.chosen);
    this.dialog.form.oninput = () => this.warnInDialog();
    this.waiting = [];
    this.table = new Table("contract-positions", POSITION, {
      key: nameOf,
      name: nameOf,
      none: "No position. Your first fill opens one.",
      actions: {
        Stop: (position) => this.offerStop(position),
        Close: (position) => attempt((tell) => this.close(position, tell), "Not closed", { about: orderFor(position) }),
      },
    });
    this.stops = new Table("stops", STOP, {
      key: ({ algoId }) => algoId,
      name: ({ algoId }) => `stop ${algoId}`,
      actions: { Cancel: (stop) => trader.cancel(stop) },
    });
    this.table.clear();
  }

  /** Show rows of `positionRisk`, each with its `market`. */
  show(positions) {
    this.table.show(positions);
    this.showStops(this.waiting);
  }

  /** Show the rows of `openAlgoOrders` for the market that is shown. */
  showStops(stops) {
    this.waiting = stops;
    const warningOf = ({ orderType, triggerPrice, ...rest }) => this.warningFor({ ...rest, type: orderType, stopPrice: triggerPrice });
    this.stops.show(stops.map((stop) => ({ ...inSteps(stop, this.trader.market), warning: warningOf(stop) })));
    byId("waiting-stops").hidden = !stops.length;
    this.drawLines();
  }

  /** A sentence if the position that a stop should protect would be liquidated first, and else "". */
  warningFor({ symbol, side, positionSide, type, stopPrice }) {
    const isProtected = (each) => each.symbol === symbol && each.positionSide === positionSide && closing(each).side === side;
    const position = this.table.items.find(isProtected);
    const liquidation = Number(position?.liquidationPrice);
    if (!type.startsWith("STOP") || !liquidation || !Number(stopPrice)) return "";
    // Two hedged positions with cross margin share a liquidation price, which is on the winning side of the smaller one.
    const isOnTheWay = isLong(position) === liquidation < position.markPrice;
    const isBeyond = isOnTheWay && (isLong(position) ? stopPrice <= liquidation : stopPrice >= liquidation);
    return isBeyond ? `This stop comes too late: the position is liquidated at ${POSITION.Liquidation(position)[0]}.` : "";
  }

  warnInDialog() {
    const { type, stopPrice: typed } = this.dialog.fields;
    const [stopPrice] = readingsOf(typed.value, this.chosen.market.tick);
    const stop = { symbol: this.chosen.symbol, ...closing(this.chosen), type: type.value, stopPrice };
    this.dialog.tell(this.warningFor(stop), true);
  }

  drawLines() {
    const { symbol, tick } = this.trader.market;
    const line = (name, price, ink) => ({ text: `${name} ${rounded(price, tick)}`, price: Number(price), ink });
    const positions = this.table.items.filter(({ market }) => market.symbol === symbol);
    const entryOf = (position) => (position.positionSide === "BOTH" ? "Entry" : `${directionOf(position)} entry`);
    const liquidations = new Set(positions.map(({ liquidationPrice }) => liquidationPrice));
    const lines = [
      ...positions.map((position) => line(entryOf(position), position.entryPrice, "buy")),
      ...[...liquidations].map((price) => line("Liquidation", price, "sell")),
      ...this.stops.items.map(({ orderType, triggerPrice }) => line(typeInWords(orderType), triggerPrice, "wait")),
    ];
    this.chart.setLines("account", lines.filter(({ price }) => price > 0));
  }

  offerStop(position) {
    if (!this.dialog.isSending) this.chosen = position;
    const mark = POSITION.Mark(position);
    this.dialog.open({ about: `${directionOf(position)} ${sizeOf(position)} ${position.symbol}, mark ${mark}` });
  }

  close(position, tell) {
    return this.place(position, { type: "MARKET", quantity: sizeOf(position), reduceOnly: true }, tell);
  }

  async place(position, terms, tell) {
    const { trader } = this;
    return trader.announce(await trader.place(position.market, { ...terms, ...closing(position) }, tell));
  }
}
