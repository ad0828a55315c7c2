// The market that is shown: its streams, and what they change.

import { NOT_KEPT, RequestError, Socket, get, noneKept } from "./api.js";
import { Book } from "./book.js";
import { Chart, MAX_CANDLES } from "./chart.js";
import { byId, drawing, element, inWords, row, setText, timeOf } from "./dom.js";
import { grouped, inSteps, rounded } from "./figures.js";
import { Source, tell } from "./freshness.js";
import { LEVELS, SPOT, apiSymbolOf, isContract, productOf } from "./products.js";

/** Names the request for streams. */
const SUBSCRIBED = 1;
const USUAL_INTERVAL = "1m";
const TRADES = 30;

export class Market {
  constructor() {
    this.book = new Book();
    this.chart = new Chart();
    this.interval = USUAL_INTERVAL;
    this.source = new Source("market-bar", "chart-panel", "book-panel", "trades-panel");
    /** Newest first; null while they are not known. */
    this.trades = null;
    /** While the trades of a contract are read, those that its stream has told meanwhile. */
    this.early = null;
    this.draw = drawing(() => this.render());
    for (const interval of SPOT.intervals) {
      const onclick = () => this.symbol && this.show(this.symbol, interval);
      byId("intervals").append(element("button", { onclick }, interval));
    }
  }

  show(symbol, interval = this.interval) {
    if (symbol !== this.symbol) this.forget();
    const { terms } = this.book;
    const product = productOf(terms);
    this.symbol = symbol;
    this.interval = product.intervals.includes(interval) ? interval : USUAL_INTERVAL;
    for (const button of byId("intervals").children) {
      button.setAttribute("aria-pressed", button.textContent === this.interval);
      button.hidden = !product.intervals.includes(button.textContent);
    }
    document.title = `${symbol} – matchengine`;
    this.chart.begin();
    this.chart.draw();
    this.socket?.end();
    this.reading = null;
    this.socket = this.subscribe(product.socket, product.streams(apiSymbolOf(terms), this.interval));
  }

  subscribe(path, params) {
    return new Socket(path, {
      onOpen: (socket) => socket.send({ id: SUBSCRIBED, method: "SUBSCRIBE", params }),
      onMessage: ({ id, error, data }) => {
        if (data) this.take(data);
        // Only the present candle can be beyond the retention; the other streams have begun.
        else if (error && error.code !== NOT_KEPT) this.socket.restart(new RequestError(error));
        else if (id === SUBSCRIBED) this.begin();
      },
      onClose: (error) => {
        this.reading = null;
        this.source.fail(error);
      },
      probe: "LIST_SUBSCRIPTIONS",
    });
  }

  /** Nothing of one market may be taken for another's, however long that one takes to answer. */
  forget() {
    this.trades = null;
    this.book.begin();
    this.book.own = new Set();
    this.book.draw();
    this.tellDay({ n: 0 });
    for (const id of ["mark", "funding-rate", "funding-in"]) setText(id, "–");
    setText("funding-payer", "Funding");
    this.chart.setLines("market", []);
    tell("");
    this.draw();
  }

  /** Read what has happened before the streams have begun, also after each interruption. */
  async begin() {
    const { terms } = this.book;
    const read = (route, values) => get(`${productOf(terms).api}/${route}`, { symbol: apiSymbolOf(terms), ...values });
    // What an earlier connection has told says nothing about this one: the market may have been made anew.
    this.book.begin();
    // The trades that are shown stay until the reading replaces them.
    this.early = [];
    const reading = Promise.all([
      read("depth", { limit: LEVELS }),
      read("klines", { interval: this.interval, limit: MAX_CANDLES }).catch(noneKept),
      // Only the stream of a pair begins with the latest trades.
      isContract(terms) && read("aggTrades", { limit: TRADES }).catch(noneKept),
    ]);
    this.reading = reading;
    try {
      const [book, candles, trades] = await reading;
      if (reading !== this.reading) return;
      this.book.take(book);
      this.chart.show(candles);
      if (trades) this.replaceTrades(trades);
      this.source.succeed();
    } catch (error) {
      // Otherwise the visitor has chosen something else meanwhile, or there is another connection.
      if (reading === this.reading) this.socket.restart(error);
    }
  }

  take(data) {
    if (data.bids) this.book.take(data);
    else if (data.e === "depthUpdate") this.book.take({ lastUpdateId: data.u, bids: data.b, asks: data.a });
    else if (data.e === "aggTrade") this.takeTrade(data);
    else if (data.e === "markPriceUpdate") this.tellMark(data);
    else if (data.e === "kline") this.chart.take(data.k);
    else if (data.e === "24hrTicker") this.tellDay(data);
    else if (data.e === "lastTrades") {
      this.trades = data.trades.reverse().map((trade) => inSteps(trade, this.book.terms));
      this.hasLostTrades = Boolean(data.completeSince);
      this.draw();
    }
  }

  takeTrade(trade) {
    if (this.early) this.early.push(trade);
    else this.addTrades([trade]);
  }

  replaceTrades(found) {
    found.push(...this.early);
    this.early = this.trades = null;
    this.addTrades(found);
  }

  /** Add aggregate trades.  The stream and the first reading can both have a trade. */
  addTrades(found) {
    const tradeOf = ({ a, p, q, T, m }) => inSteps({ id: a, price: p, qty: q, time: T, isBuyerMaker: m }, this.book.terms);
    const all = new Map([...(this.trades ?? []), ...found.map(tradeOf)].map((trade) => [trade.id, trade]));
    this.trades = [...all.values()].sort((one, other) => other.id - one.id).slice(0, TRADES);
    this.hasLostTrades = Boolean(found.why);
    this.draw();
  }

  tellMark({ p: price, r: rate, E: nowMs, T: fundingMs }) {
    const mark = rounded(price, this.book.terms.tick);
    setText("mark", mark);
    setText("funding-rate", `${(100 * rate).toFixed(4)} %`);
    setText("funding-payer", { 1: "Funding: longs pay", "-1": "Funding: shorts pay" }[Math.sign(rate)] ?? "Funding");
    setText("funding-in", fundingMs ? countdown(fundingMs - nowMs) : "–");
    this.chart.setLines("market", [{ text: `Mark ${mark}`, price: Number(price), ink: "quiet" }]);
  }

  tellDay({ P, h, l, v, n }) {
    byId("change").textContent = n ? `${P > 0 ? "+" : ""}${Number(P).toFixed(2)} %` : "–";
    byId("change").className = { 1: "buy", "-1": "sell" }[Math.sign(P)] ?? "";
    byId("high").textContent = grouped(n ? inSteps({ price: h }, this.book.terms).price : null);
    byId("low").textContent = grouped(n ? inSteps({ price: l }, this.book.terms).price : null);
    byId("volume").textContent = grouped(n ? inSteps({ qty: v }, this.book.terms).qty : null);
  }

  render() {
    const rows = (this.trades ?? []).map(({ price, qty, time, isBuyerMaker }) => {
      return row([[grouped(price), isBuyerMaker ? "sell" : "buy"], grouped(qty), [timeOf(time), "quiet"]]);
    });
    const none = this.hasLostTrades ? "Earlier trades are no longer kept." : "No trades yet.";
    setText("trades-empty", this.trades?.length === 0 ? none : "");
    byId("trades").replaceChildren(...rows);
    byId("last").textContent = grouped(this.trades?.[0]?.price);
  }
}

function countdown(ms) {
  const seconds = Math.max(0, Math.ceil(ms / 1000));
  const parts = [seconds / 3600, (seconds / 60) % 60, seconds % 60];
  return parts.map((part) => String(Math.floor(part)).padStart(2, "0")).join(":");
}

/** Show the phase and the steps of a row of `/markets`. */
export function showTerms({ phase, phaseEnds, auctionPrice, auctionQty, tick, lot }) {
  const until = phaseEnds ? ` until ${timeOf(phaseEnds)}` : "";
  setText("phase", `${phaseInWords(phase)}${until}`);
  byId("phase").className = `phase ${phase}`;
  setText("auction", auctionPrice ? `would match ${grouped(auctionQty)} at ${grouped(auctionPrice)}` : "");
  setText("tick", tick);
  setText("lot", lot);
}

export const phaseInWords = (phase) => ({ continuous: "Trading", "pre-open": "Pre-open" })[phase] ?? inWords(phase);
