// Balances, orders and fills of the account whose key the visitor has given.

import { RequestError, SilenceError, Signer, Socket, noneKept } from "./api.js";
import { byId, row, timeOf } from "./dom.js";

const STORED = "matchengine-key";
const FILLS = 20;
const PAUSE_MS = 150;
/** After a failure; the key may have been deleted. */
const RETRY_MS = 2000;
/** What a visitor has to do about errors whose texts are those of Binance. */
const ADVICE = new Map([
  [-1022, "The secret does not belong to this key."],
  [-2015, "The gateway does not know this key. Make it in the directory in which the gateway was started."],
]);
const HAS_PRICE = new Set(["LIMIT", "LIMIT_MAKER", "STOP_LOSS_LIMIT"]);
const HAS_STOP = new Set(["STOP_LOSS", "STOP_LOSS_LIMIT"]);
const HAS_TIME_IN_FORCE = new Set(["LIMIT", "STOP_LOSS_LIMIT"]);

export class Account {
  constructor(market) {
    this.market = market;
    this.shown = {};
    this.form = byId("order-form");
    this.form.addEventListener("input", () => this.adapt());
    this.form.addEventListener("submit", (event) => this.place(event));
    byId("key-form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.use(byId("api-key").value.trim(), byId("api-secret").value.trim());
    });
    byId("forget").onclick = () => this.forget();
    const stored = sessionStorage.getItem(STORED);
    if (stored) this.use(...JSON.parse(stored));
  }

  async use(key, secret) {
    await this.trying(async () => {
      const signer = await Signer.create(key, secret);
      await signer.read("account");
      this.signer = signer;
      sessionStorage.setItem(STORED, JSON.stringify([key, secret]));
      this.events?.end();
      this.events = new Socket("/ws-api/v3", {
        onOpen: (socket) => subscribe(socket, signer),
        // Also the answer to the subscription: what has happened before it is read then.
        onMessage: ({ error }) => (error ? this.events.restart() : this.readSoon()),
        isQuiet: true,
      });
      this.show(true);
      return "";
    });
  }

  forget() {
    sessionStorage.removeItem(STORED);
    this.signer = null;
    this.events.end();
    this.market.book.own = new Set();
    this.market.book.draw();
    this.clear();
    this.show(false);
  }

  /** Show no orders until those of another account or market are known. */
  clear() {
    this.shown = {};
    for (const id of ["balances", "orders", "fills"]) byId(id).replaceChildren();
  }

  show(hasKey) {
    byId("key-form").hidden = hasKey;
    byId("key-form").reset();
    this.form.hidden = byId("own").hidden = !hasKey;
    this.adapt();
  }

  /** Run `action`, and tell what it returns or why it has failed. */
  async trying(action) {
    try {
      byId("answer").textContent = await action();
    } catch (error) {
      if (!(error instanceof RequestError || error instanceof SilenceError)) throw error;
      byId("answer").textContent = (!error.detail && ADVICE.get(error.code)) || error.message;
    }
  }

  // --- orders ------------------------------------------------------------------------------

  adapt() {
    const { type, price, stopPrice, side } = this.form.elements;
    for (const [field, types] of [[price, HAS_PRICE], [stopPrice, HAS_STOP]]) {
      field.disabled = !types.has(type.value);
      field.closest("label").hidden = field.disabled;
    }
    byId("send").textContent = `${side.value === "BUY" ? "Buy" : "Sell"} ${this.market.symbol ?? ""}`;
  }

  async place(event) {
    event.preventDefault();
    // While the cluster elects a leader, an answer takes seconds.  Another click must not be another order.
    if (this.isPlacing) return;
    this.isPlacing = true;
    const values = Object.fromEntries(new FormData(this.form));
    if (HAS_TIME_IN_FORCE.has(values.type)) values.timeInForce = "GTC";
    // A browser repeats a request by itself if its connection dies.  With an id, the order is executed once.
    const newClientOrderId = crypto.randomUUID();
    const request = { symbol: this.market.symbol, newOrderRespType: "FULL", newClientOrderId, ...values };
    byId("answer").textContent = "Sending …";
    await this.trying(async () => {
      const order = await this.signer.change("POST", "order", request, tellRepetition);
      if (!order) return "No answer. The order may have been placed: look at your orders before you repeat it.";
      return `Order ${order.orderId}: ${describe(order)}`;
    }).finally(() => (this.isPlacing = false));
    this.readSoon();
  }

  cancel(order) {
    return this.trying(async () => {
      const { symbol, orderId } = order;
      const answer = await this.signer.change("DELETE", "order", { symbol, orderId }, tellRepetition);
      this.readSoon();
      return answer ? `Order ${orderId} is cancelled.` : `No answer. Order ${orderId} may still be open.`;
    });
  }

  // --- lists -------------------------------------------------------------------------------

  /** Read all lists soon, once for many events. */
  readSoon(pauseMs = PAUSE_MS) {
    if (!this.signer) return;
    this.timer ??= setTimeout(() => {
      this.timer = null;
      this.read();
    }, pauseMs);
  }

  async read() {
    const { signer } = this;
    const { symbol } = this.market;
    if (!signer || !symbol) return;
    const [account, orders, fills] = await Promise.all([
      signer.read("account", { omitZeroBalances: true }),
      signer.read("openOrders", { symbol }),
      signer.read("myTrades", { symbol, limit: FILLS }).catch(noneKept),
    ]).catch(() => []);
    if (!orders) {
      this.readSoon(RETRY_MS);
      return;
    }
    if (signer !== this.signer || symbol !== this.market.symbol) return;
    this.list("balances", account.balances, ({ asset, free, locked }) => row([asset, free, locked]));
    this.list("orders", orders, (order) => this.order(order));
    this.list("fills", fills.reverse(), fill);
    this.market.book.own = new Set(orders.map((order) => Number(order.price)));
    this.market.book.draw();
  }

  /** Make the rows of a table again, but only if they change: a button must not vanish under a finger. */
  list(id, content, makeRow) {
    const state = JSON.stringify(content);
    if (this.shown[id] === state) return;
    this.shown[id] = state;
    const rows = content.length ? content.map(makeRow) : [row([[content.why ?? "none", "quiet"]])];
    byId(id).replaceChildren(...rows);
  }

  order(order) {
    const button = document.createElement("button");
    button.type = "button";
    button.textContent = "Cancel";
    button.setAttribute("aria-label", `Cancel order ${order.orderId}`);
    button.onclick = () => this.cancel(order);
    const price = order.isWorking ? order.price : `stop ${order.stopPrice}`;
    const open = order.origQty - order.executedQty;
    return row([side(order.side === "BUY"), price, Number(open.toPrecision(12)), order.executedQty, button]);
  }
}

/** Ask for the events of the account, as soon as the gateway tells the time for the signature. */
async function subscribe(events, signer) {
  const { socket } = events;
  const params = await signer.parameters().catch(() => null);
  if (socket !== events.socket) return;
  if (params) events.send({ id: "events", method: "userDataStream.subscribe.signature", params });
  else events.restart();
}

function tellRepetition() {
  byId("answer").textContent = "No answer yet. Asking again; it takes effect once at most …";
}

const side = (isBuy) => (isBuy ? ["buy", "buy"] : ["sell", "sell"]);

function fill({ isBuyer, price, qty, time, isBusted }) {
  return row([side(isBuyer), price, qty, [isBusted ? "busted" : timeOf(time), "quiet"]]);
}

function describe({ status, executedQty, cummulativeQuoteQty, origQty }) {
  const mean = Number((cummulativeQuoteQty / executedQty).toPrecision(10));
  const filled = Number(executedQty) ? `filled ${executedQty} of ${origQty} at ${mean}` : "nothing filled yet";
  return status === "EXPIRED" ? `${filled}; the rest found no counterpart, or no funds.` : `${filled}.`;
}
