// The form for a new order.

import { byId, setText } from "./dom.js";
import { grouped, inFull, product, trimmed } from "./figures.js";
import { Form, REPEATING, UnknownOutcome } from "./forms.js";

const RESTING = ["GTC", "DAY", "GTD"];
const FOR_AUCTIONS = ["OPG", "CLS"];
/** The prices that each type has, and its times in force, the usual one first. */
const TYPES = {
  LIMIT: { prices: ["price"], times: [...RESTING, "IOC", "FOK", ...FOR_AUCTIONS] },
  LIMIT_MAKER: { prices: ["price"], times: RESTING },
  MARKET: { prices: [], times: ["IOC", "FOK", ...FOR_AUCTIONS] },
  STOP_LOSS: { prices: ["stopPrice"], times: RESTING },
  STOP_LOSS_LIMIT: { prices: ["price", "stopPrice"], times: RESTING },
};
const TIMES = {
  GTC: "Till cancelled",
  DAY: "Day",
  GTD: "Till a date",
  IOC: "Immediate (IOC)",
  FOK: "Fill or kill",
  OPG: "At the opening",
  CLS: "At the close",
};

export class Ticket extends Form {
  constructor(signer, onSent) {
    super("order-form", "Not placed", (values, tell) => this.place(values, tell).finally(onSent));
    this.signer = signer;
    this.balances = null;
    this.form.oninput = () => this.adapt();
  }

  /** Be for this row of `/markets`. */
  show(market) {
    if (market.symbol !== this.market?.symbol) {
      // A price or a quantity of another market could be far from any that is meant for this one.
      for (const name of ["quantity", "price", "stopPrice"]) this.fields[name].value = "";
      this.tell("");
    }
    this.market = market;
    this.fields.send.disabled = false;
    this.adapt();
  }

  takePrice(price) {
    this.fields.price.value = price;
    this.adapt();
  }

  /** Choose a side, and go to the quantity. */
  begin(side) {
    this.fields.side.value = side;
    this.adapt();
    this.fields.quantity.focus();
    this.fields.quantity.select();
  }

  /** Offer the fields of the type, and tell what the order would cost. */
  adapt() {
    const { type, timeInForce } = this.fields;
    const { prices, times } = TYPES[type.value];
    if (type.value !== this.type) timeInForce.replaceChildren(...times.map((time) => new Option(TIMES[time], time)));
    this.type = type.value;
    for (const name of ["price", "stopPrice"]) this.offer(name, prices.includes(name));
    this.offer("goodTillDate", timeInForce.value === "GTD");
    if (this.market) this.describe();
  }

  describe() {
    const { symbol, base, quote, tick, lot, lastPrice } = this.market;
    const { side, quantity, price, stopPrice } = this.values();
    this.fields.quantity.placeholder = `lot ${lot}`;
    this.fields.price.placeholder = this.fields.stopPrice.placeholder = `tick ${tick}`;
    setText("quantity-label", `Quantity in ${base}`);
    setText("price-label", `Price in ${quote}`);
    const isLimited = !this.fields.price.disabled;
    const value = product(isLimited ? price : (stopPrice ?? lastPrice), quantity);
    setText("value", value ? `${isLimited ? "" : "≈ "}${trimmed(value)} ${quote}` : "–");
    const paid = side === "BUY" ? quote : base;
    const free = this.balances?.find(({ asset }) => asset === paid)?.free ?? "0";
    setText("available", this.balances ? `${trimmed(free)} ${paid}` : "–");
    setText("send", `${side === "BUY" ? "Buy" : "Sell"} ${symbol}`);
    byId("send").className = side.toLowerCase();
  }

  async place(values, tell) {
    if (values.goodTillDate) values.goodTillDate = Date.parse(values.goodTillDate);
    // A browser repeats a request by itself if its connection dies.  With an id, the order is executed once.
    const newClientOrderId = crypto.randomUUID();
    const { symbol } = this.market;
    const request = { ...values, symbol, newClientOrderId, newOrderRespType: "RESULT", explain: true };
    const order = await this.signer.change("POST", "/api/v3/order", request, () => tell(REPEATING));
    if (!order) throw new UnknownOutcome("The order may have been placed: look at your orders before you repeat it.");
    return `Order ${order.orderId}: ${outcome(order)}.`;
  }
}

function outcome({ status, executedQty, cummulativeQuoteQty, origQty }) {
  const hasExpired = status.startsWith("EXPIRED");
  if (!Number(executedQty)) return hasExpired ? "expired, with nothing filled" : "open, nothing filled yet";
  const mean = inFull((cummulativeQuoteQty / executedQty).toPrecision(10));
  const filled = `filled ${grouped(executedQty)} of ${grouped(origQty)} at ${mean}`;
  return hasExpired ? `${filled}; the rest found no counterpart, or no funds` : filled;
}
