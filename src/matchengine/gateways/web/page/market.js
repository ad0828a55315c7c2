// The market that is shown: its streams, and what they change.

import { NOT_KEPT, RequestError, Socket, get, noneKept } from "./api.js";
import { Book, LEVELS, STREAM } from "./book.js";
import { Chart, MOST } from "./chart.js";
import { byId, drawing, row, timeOf } from "./dom.js";

/** Names the request for streams. */
const SUBSCRIBED = 1;
const INTERVALS = ["1s", "1m", "5m", "15m", "1h", "1d"];

export class Market {
  constructor() {
    this.book = new Book();
    this.chart = new Chart();
    this.interval = "1m";
    /** Newest first; null while they are not known. */
    this.trades = null;
    this.draw = drawing(() => this.render());
    for (const interval of INTERVALS) {
      const button = document.createElement("button");
      button.type = "button";
      button.textContent = interval;
      button.onclick = () => this.show(this.symbol, interval);
      byId("intervals").append(button);
    }
  }

  show(symbol, interval = this.interval) {
    if (symbol !== this.symbol) this.forget();
    [this.symbol, this.interval] = [symbol, interval];
    for (const button of byId("intervals").children) {
      button.setAttribute("aria-pressed", button.textContent === interval);
    }
    document.title = `${symbol} – matchengine`;
    this.chart.begin();
    this.chart.draw();
    this.socket?.end();
    const params = [STREAM, "lastTrades", "ticker", `kline_${interval}`].map((stream) => `${symbol}@${stream}`);
    this.socket = new Socket("/stream", {
      onOpen: (socket) => socket.send({ id: SUBSCRIBED, method: "SUBSCRIBE", params }),
      onMessage: ({ id, error, data }) => {
        if (data) this.take(data);
        // Only the present candle can be beyond the retention; the other streams have begun.
        else if (error && error.code !== NOT_KEPT) this.fail(new RequestError(error));
        else if (id === SUBSCRIBED) this.begin();
      },
      onClose: () => tell("The gateway does not answer. Trying again …"),
    });
  }

  /** Nothing of one market may be taken for another's, however long that one takes to answer. */
  forget() {
    this.trades = null;
    this.book.begin();
    this.book.own = new Set();
    this.book.draw();
    this.tellDay({ n: 0 });
    tell("connecting …");
    this.draw();
  }

  /** Read what has happened before the streams have begun, also after each interruption. */
  async begin() {
    const { symbol, interval } = this;
    const { socket } = this.socket;
    // What an earlier connection has told says nothing about this one: the market may have been made anew.
    this.book.begin();
    try {
      const [book, candles] = await Promise.all([
        get("/api/v3/depth", { symbol, limit: LEVELS }),
        get("/api/v3/klines", { symbol, interval, limit: MOST }).catch(noneKept),
      ]);
      if (socket !== this.socket.socket) return;
      this.book.take(book);
      this.chart.show(candles);
      tell("live");
    } catch (error) {
      // Otherwise the visitor has chosen something else meanwhile, or there is another connection.
      if (socket === this.socket.socket) this.fail(error);
    }
  }

  fail(error) {
    this.socket.restart();
    tellFailure(error);
  }

  take(data) {
    if (data.bids) this.book.take(data);
    else if (data.e === "kline") this.chart.take(data.k);
    else if (data.e === "24hrTicker") this.tellDay(data);
    else if (data.e === "lastTrades") {
      this.trades = data.trades.reverse();
      this.completeSince = data.completeSince;
      this.draw();
    }
  }

  tellDay({ P, v, n }) {
    byId("change").textContent = n ? `${P > 0 ? "+" : ""}${Number(P).toFixed(2)} % in 24 h` : "";
    byId("change").className = P < 0 ? "sell" : "buy";
    byId("volume").textContent = n ? `volume ${v}` : "";
  }

  render() {
    const rows = (this.trades ?? []).map(({ price, qty, time, isBuyerMaker }) => {
      return row([[price, isBuyerMaker ? "sell" : "buy"], qty, [timeOf(time), "quiet"]]);
    });
    const none = this.completeSince ? "Earlier trades are no longer kept." : "No trades yet.";
    if (this.trades?.length === 0) rows.push(row([[none, "quiet"]]));
    byId("trades").replaceChildren(...rows);
    byId("last").textContent = this.trades?.[0]?.price ?? "";
  }
}

/** Without the code, for which the head of the page has no room. */
export function tellFailure({ detail, message }) {
  tell(`${detail ? `Not live: ${detail}.` : message} Trying again …`);
}

function tell(text) {
  byId("connection").textContent = text;
}
