// The account of a trader's key: its events, its positions in the spot market, and the changes of its orders.

import { RequestError, Socket } from "./api.js";
import { byId } from "./dom.js";
import { grouped, mean, profitOf } from "./figures.js";
import { Dialog, REPEATING, UnknownOutcome, attempt } from "./forms.js";
import { Source } from "./freshness.js";
import { FuturesAccount } from "./futures.js";
import { Lists } from "./lists.js";
import { once } from "./once.js";
import { Poll } from "./poll.js";
import { SPOT, apiSymbolOf, isContract, productOf } from "./products.js";
import { Table } from "./table.js";
import { Ticket } from "./ticket.js";

/** A profit changes with the market's price. */
const POSITIONS_MS = 2000;

const POSITION = {
  Market: ({ symbol }) => symbol ?? "Redeemed markets",
  Position: ({ quantity }) => grouped(quantity),
  "Bought at": ({ avgBuyPrice }) => mean(avgBuyPrice),
  "Sold at": ({ avgSellPrice }) => mean(avgSellPrice),
  "Last price": ({ lastPrice }) => grouped(lastPrice),
  Profit: ({ profit, asset }) => {
    const [text, colour] = profitOf(profit);
    return [`${text} ${asset}`, colour];
  },
};

export class Trader {
  /** `book` marks the prices of the open orders, and `chart` those of positions and stops. */
  constructor(signer, book, chart) {
    this.signer = signer;
    this.book = book;
    this.chart = chart;
    this.ticket = new Ticket(signer, () => this.refresh(), (order) => this.futures.positions.warningFor(order));
    this.amendment = new Dialog("amend-form", "Not amended", (values, tell) => this.amend(values, tell));
    this.amendment.stepOf = (name) => this.ticket.stepOf(name);
    const actions = {
      Amend: (order) => this.offerAmendment(order),
      Cancel: (order) => attempt((tell) => this.cancel(order, tell), "Not cancelled"),
    };
    this.lists = new Lists(signer, actions, (...rows) => this.showRows(...rows));
    this.positions = new Table("positions", POSITION, { none: "No position. Your first fill opens one." });
    new Poll(() => this.readPositions(), POSITIONS_MS, new Source("positions-panel"));
    this.source = new Source("balances-panel", "orders-panel", "available");
    this.events = new Socket("/page/ws-api/v3", {
      onOpen: (socket) => subscribe(socket, signer),
      onMessage: (message) => this.take(message),
      onClose: (error) => this.source.fail(error),
      probe: "ping",
    });
    const cancelAll = () => attempt((tell) => this.cancelAll(tell), "Not cancelled");
    byId("cancel-all").onclick = ({ target }) => once(target, "Cancel all", cancelAll);
  }

  /** Be for this one of all rows of `/markets`. */
  show(market, markets) {
    const isSame = market.symbol === this.market?.symbol;
    this.market = market;
    this.markets = markets;
    this.ticket.show(market);
    if (markets.some(isContract)) this.futures ??= new FuturesAccount(this, this.chart);
    if (isSame) return;
    this.futures?.begin();
    this.lists.begin(market);
    this.lists.poll.soon();
    this.refresh();
  }

  /** After the trader has changed the account, read what its events do not tell. */
  refresh() {
    this.futures?.refresh();
  }

  take({ error, event }) {
    if (error) return this.events.restart(new RequestError(error));
    if (event?.e === "eventStreamTerminated") return this.events.restart();
    if (!event) this.source.succeed();
    if (!this.market) return;
    // Without an event, this is the answer to the subscription: what has happened before it is read now.
    if (!event || this.tellsOnlyPart(event)) this.lists.poll.soon();
    if (event) this.lists.take(event, SPOT);
    this.lastEvent = event;
  }

  /** A bust has only an event of balances, and a fill in a market without assets has none. */
  tellsOnlyPart({ e, s, x }) {
    const followsItsCause = ["executionReport", "balanceUpdate", "listStatus"].includes(this.lastEvent?.e);
    if (e === "outboundAccountPosition") return !followsItsCause;
    return x === "TRADE" && !this.markets.find(({ symbol }) => symbol === s)?.hasAssets;
  }

  showRows(balances, orders, stops) {
    this.futures?.positions.showStops(stops);
    this.ticket.balances = balances;
    this.ticket.adapt();
    this.book.own = new Set(orders.map(({ price }) => Number(price)));
    this.book.draw();
  }

  async readPositions() {
    const isHidden = this.market && isContract(this.market);
    if (!isHidden) this.positions.show(await this.signer.read("/positions"));
  }

  // --- changes -----------------------------------------------------------------------------

  async change(method, path, values, tell) {
    const answer = await this.signer.change(method, path, { ...values, explain: true }, () => tell(REPEATING));
    this.refresh();
    if (!answer) throw new UnknownOutcome("Your orders and balances show whether it has taken effect.");
    return answer;
  }

  async cancel({ symbol, orderId }, tell) {
    await this.change("DELETE", `${productOf(this.market).api}/order`, { symbol, orderId }, tell);
    return `Order ${orderId} is cancelled.`;
  }

  async cancelAll(tell) {
    const { market } = this;
    await this.change("DELETE", productOf(market).cancelAll, { symbol: apiSymbolOf(market) }, tell);
    return `All your orders in ${market.symbol} are cancelled.${isContract(market) ? " Waiting stops stay." : ""}`;
  }

  offerAmendment({ symbol, orderId, side, origQty: quantity, price, stopPrice, isWorking }) {
    const about = `Order ${orderId}: ${side.toLowerCase()} ${symbol}`;
    this.amendment.offer("price", Number(price) > 0);
    this.amendment.offer("stopPrice", !isWorking && Number(stopPrice) > 0);
    this.terms = { quantity, price, stopPrice };
    this.amendment.open({ about, symbol, orderId, side, ...this.terms });
  }

  async amend({ symbol, orderId, side, ...terms }, tell) {
    // A trailing stop or a peg moves by itself, and would be refused its own price.
    const changed = Object.entries(terms).filter(([name, value]) => value !== this.terms[name]);
    if (!changed.length) return `Order ${orderId} stays as it is.`;
    const order = { symbol, orderId, side, ...terms };
    await this.change("PUT", ...productOf(this.market).amendment(order, Object.fromEntries(changed)), tell);
    return `Order ${orderId} is amended.`;
  }
}

/** Ask for the events of the account, as soon as the gateway tells the time for the signature. */
async function subscribe(events, signer) {
  const { socket } = events;
  try {
    const params = await signer.parameters();
    if (socket === events.socket) events.send({ id: "events", method: "userDataStream.subscribe.signature", params });
  } catch (error) {
    if (socket === events.socket) events.restart(error);
  }
}
