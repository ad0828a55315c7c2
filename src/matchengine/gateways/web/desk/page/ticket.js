// The form for a new order.

import { RequestError } from "./api.js";
import { byId, element, setText } from "./dom.js";
import { inCents, product, shareOf, trimmed } from "./figures.js";
import { Form } from "./forms.js";
import { effectInHedgeMode } from "./positions.js";
import { isContract, productOf, timesOf } from "./products.js";
import { TIMES, isSetback, sentenceOf, typeInWords } from "./states.js";

const SHARES = [25, 50, 75, 100];
/** In millionths.  The exchange checks the margin of an order at a price up to so much worse than the last one. */
const PRICE_RESERVE = 1500;

export class Ticket extends Form {
  /** `warningFor(order)` has a sentence if an order in a contract is a stop that comes too late. */
  constructor(trader, warningFor) {
    super("order-form", "Not placed", (values, tell) => this.place(values, tell));
    this.trader = trader;
    this.warningFor = warningFor;
    this.balances = null;
    /** In a contract, once known: the `available` margin, `leverage`, `takerFee`, `positions` and `isHedged`. */
    this.margin = null;
    this.form.oninput = () => this.adapt();
    for (const percent of SHARES) {
      byId("shares").append(element("button", { type: "button", onclick: () => this.takeShare(percent) }, `${percent} %`));
    }
  }

  about() {
    return this.market && `${this.fields.side.value === "BUY" ? "Buy" : "Sell"} ${this.market.symbol}`;
  }

  stepOf(name) {
    return name === "quantity" ? this.market?.lot : this.market?.tick;
  }

  /** The numbers that are typed and clear, and the `problem` of one that is not. */
  terms() {
    const found = {};
    for (const name of ["stopPrice", "price", "quantity"]) {
      const { value, disabled } = this.fields[name];
      try {
        if (value.trim() && !disabled) found[name] = this.number(name, value);
      } catch (error) {
        if (!(error instanceof RequestError)) throw error;
        found.problem = error.message;
      }
    }
    return found;
  }

  expectedPrice() {
    const { price, stopPrice } = this.terms();
    return this.fields.price.disabled ? (stopPrice ?? this.market.lastPrice) : (price ?? null);
  }

  free(asset) {
    return this.balances?.find((each) => each.asset === asset)?.free ?? "0";
  }

  /** Fill in the quantity that takes so much of the free balance. */
  takeShare(percent) {
    if (!this.market) return;
    const [funds, ...cost] = isContract(this.market) ? this.fundsInContract() : this.fundsInPair();
    // Available margin can be below 0, and so can the balance of a market without assets, which is a position.
    const quantity = shareOf(funds.replace(/^-.*/, "0"), percent, this.market.lot, ...cost);
    this.tell(quantity ? "" : "Enter a price first.", true);
    if (quantity) this.fields.quantity.value = quantity;
    this.adapt();
  }

  /** What an order can spend, followed by the price and the fee unless that is a quantity. */
  fundsInPair() {
    const { base, quote, heldFee } = this.market;
    return this.fields.side.value === "BUY" ? [this.free(quote), this.expectedPrice(), heldFee] : [this.free(base)];
  }

  fundsInContract() {
    if (!this.margin) return ["0"];
    const { available, leverage, takerFee, positions } = this.margin;
    if (this.fields.reduceOnly.checked) {
      const sign = this.fields.side.value === "BUY" ? -1 : 1;
      const reduced = positions.find(({ positionAmt }) => Math.sign(positionAmt) === sign);
      return [reduced?.positionAmt.replace("-", "") ?? "0"];
    }
    // Both apply to the whole notional, so their share of the margin grows with the leverage.
    const costs = (takerFee + PRICE_RESERVE) * leverage;
    return [product(available, leverage) ?? "0", this.expectedPrice(), costs];
  }

  /** Be for this row of `/markets`. */
  show(market) {
    if (market.symbol !== this.market?.symbol) {
      // A price or a quantity of another market could be far from any that is meant for this one.
      for (const name of ["quantity", "price", "stopPrice"]) this.fields[name].value = "";
      this.fields.reduceOnly.checked = false;
      this.margin = null;
      if (!this.isSending) this.forgetOrder();
      const types = Object.keys(productOf(market).types);
      const { type } = this.fields;
      type.replaceChildren(...types.map((each) => new Option(typeInWords(each), each, false, each === type.value)));
    }
    this.market = market;
    this.adapt();
  }

  forgetOrder() {
    this.trader.news.followed = null;
    this.tell("");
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
    if (!this.market) return;
    const { type, timeInForce } = this.fields;
    const { prices } = productOf(this.market).types[type.value];
    this.offerTimes();
    for (const name of ["price", "stopPrice"]) this.offer(name, prices.includes(name));
    this.offer("goodTillDate", timeInForce.value === "GTD");
    const isInContract = isContract(this.market);
    this.offer("reduceOnly", isInContract);
    this.offer("workingType", isInContract && prices.includes("stopPrice"));
    this.fields.send.disabled = false;
    // A disabled button would swallow Enter.
    this.fields.send.ariaDisabled = isInContract && !this.margin ? "true" : null;
    this.describe();
  }

  /** The times in force follow the market's phase, but one that the trader has chosen is never replaced unasked. */
  offerTimes() {
    const { type, timeInForce } = this.fields;
    const kind = `${this.market.symbol} ${type.value}`;
    const chosen = kind === this.kind && timeInForce.value !== this.times[0] ? timeInForce.value : null;
    const times = [...new Set([...timesOf(this.market, type.value), chosen])].filter(Boolean);
    if (kind !== this.kind || String(times) !== String(this.times)) {
      timeInForce.replaceChildren(...times.map((time) => new Option(TIMES[time], time, false, time === chosen)));
    }
    this.kind = kind;
    this.times = times;
    this.offer("timeInForce", times.length > 0);
  }

  describe() {
    const { base, quote, tick, lot } = this.market;
    const side = this.fields.side.value;
    this.fields.quantity.placeholder = `lot ${lot}`;
    this.fields.price.placeholder = this.fields.stopPrice.placeholder = `tick ${tick}`;
    setText("quantity-label", `Quantity in ${base}`);
    setText("price-label", `Price in ${quote}`);
    const { quantity, price, stopPrice, problem } = this.terms();
    const positionSide = this.margin ? this.positionSideOf({ side, reduceOnly: this.fields.reduceOnly.checked }) : "BOTH";
    const effect = effectInHedgeMode({ side, positionSide });
    // Without separators of thousands, which could be misread in turn.
    const words = [quantity && `${quantity} ${base}`, price && `at ${price}`, stopPrice && `stop ${stopPrice}`, effect && `(${effect})`];
    setText("understood", problem ?? (words.filter(Boolean).join(" ") || "–"));
    byId("understood").className = problem ? "failure" : "";
    const value = product(this.expectedPrice(), quantity);
    setText("value", value ? `${price ? "" : "≈ "}${trimmed(value)} ${quote}` : "–");
    const order = { symbol: this.market.futuresSymbol, side, positionSide, type: this.fields.type.value, stopPrice };
    setText("stop-warning", isContract(this.market) && this.margin ? this.warningFor(order) : "");
    if (isContract(this.market)) this.describeMargin(value);
    else this.describeBalance(side === "BUY" ? quote : base);
    setText("send", this.about());
    byId("send").className = side.toLowerCase();
  }

  describeBalance(asset) {
    setText("available", this.balances ? `${trimmed(this.free(asset))} ${asset}` : "–");
  }

  describeMargin(value) {
    const { margin, market } = this;
    const needsMargin = margin && value && !this.fields.reduceOnly.checked;
    setText("order-margin", needsMargin ? `≈ ${inCents(value / margin.leverage)} ${market.quote}` : "–");
    setText("available", margin ? `${inCents(margin.available)} ${market.quote}` : "–");
  }

  positionSideOf({ side, reduceOnly }) {
    if (!this.margin.isHedged) return "BOTH";
    if (reduceOnly) return side === "BUY" ? "SHORT" : "LONG";
    return side === "BUY" ? "LONG" : "SHORT";
  }

  async place(values, tell) {
    if (values.goodTillDate) values.goodTillDate = Date.parse(values.goodTillDate);
    if (isContract(this.market)) {
      if (!this.margin) throw new RequestError({ msg: "the futures account is still being read; send it again" });
      values.positionSide = this.positionSideOf(values);
    }
    const { news } = this.trader;
    const clientId = crypto.randomUUID();
    news.followed = { clientId, tell: (...told) => this.tell(...told) };
    const state = await this.trader.place(this.market, values, tell, clientId);
    return [sentenceOf(state), isSetback(state)];
  }
}
