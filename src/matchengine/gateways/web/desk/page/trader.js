// The account of a trader's key: its events, its positions in the spot market, and the changes of its orders.

import { RequestError, Socket } from "./api.js";
import { byId, setText } from "./dom.js";
import { inSteps, trimmed } from "./figures.js";
import { Dialog, REPEATING, UnknownOutcome, attempt } from "./forms.js";
import { Source } from "./freshness.js";
import { FuturesAccount } from "./futures.js";
import { HOLDING } from "./holdings.js";
import { Lists } from "./lists.js";
import { News } from "./news.js";
import { once } from "./once.js";
import { Poll } from "./poll.js";
import { SPOT, apiSymbolOf, isContract, productOf } from "./products.js";
import { asState, nameOf } from "./states.js";
import { Table } from "./table.js";
import { Ticket } from "./ticket.js";

/** A profit changes with the market's price. */
const POSITIONS_MS = 2000;
/** No event tells of a block.  This read also finds a revoked key. */
const RESTRICTIONS_MS = 1500;
const BLOCKED = "This account is blocked. It can only cancel and reduce orders.";
const FROZEN = "This account is frozen. It can only reduce positions in contracts.";
/** The code of futures for a stop whose price the market has reached. */
const WOULD_TRIGGER = -2021;

export class Trader {
  /** `book` marks the prices of the open orders, and `chart` those of positions and stops. */
  constructor(signer, book, chart) {
    this.signer = signer;
    this.book = book;
    this.chart = chart;
    this.news = new News(signer);
    this.ticket = new Ticket(this, (order) => this.futures.positions.warningFor(order));
    this.amendment = new Dialog("amend-form", "Not amended", (values, tell) => this.amend(values, tell));
    this.amendment.stepOf = (name) => this.ticket.stepOf(name);
    this.amendment.about = () => nameOf(this.amended);
    const actions = {
      Amend: (order) => this.offerAmendment(order),
      Cancel: (order) => this.cancel(order),
    };
    this.lists = new Lists(signer, this.news, actions, (...rows) => this.showRows(...rows));
    this.positions = new Table("positions", HOLDING, { none: "No position. Your first fill opens one." });
    new Poll(() => this.readPositions(), POSITIONS_MS, new Source("positions-panel"));
    new Poll(() => this.readRestrictions(), RESTRICTIONS_MS, new Source("available"));
    this.source = new Source("balances-panel", "orders-panel", "available");
    this.events = new Socket("/page/ws-api/v3", {
      onOpen: (socket) => subscribe(socket, signer),
      onMessage: (message) => this.take(message),
      onClose: (error) => this.source.fail(error),
      probe: "ping",
    });
    const cancelAll = () => attempt((tell) => this.cancelAll(tell), "Not cancelled", { about: this.market.symbol });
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
    if (!event) this.begin();
    if (event?.e === "orderState") this.news.take(event);
    if (!this.market) return;
    // Without an event, this is the answer to the subscription: what has happened before it is read now.
    if (!event || this.tellsOnlyPart(event)) this.lists.poll.soon();
    if (event) this.lists.take(event, SPOT);
    this.lastEvent = event;
  }

  begin() {
    const { socket } = this.events;
    this.source.succeed();
    this.news.catchUp().catch((error) => {
      if (!(error instanceof RequestError)) throw error;
      // Nodes without a journal refuse, and have nothing to catch up with.
      const isRefusal = error.status === 400;
      if (!isRefusal && socket === this.events.socket) this.events.restart(error);
    });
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

  async readRestrictions() {
    const cancels = this.news.unexplained.splice(0);
    const { blocked, frozen } = await this.signer.read("/restrictions");
    if (cancels.length && (blocked || frozen)) {
      this.news.explain(cancels, blocked ? "ACCOUNT_BLOCKED" : "ACCOUNT_FROZEN");
      this.lists.draw();
    }
    byId("blocked").hidden = !blocked && !frozen;
    setText("blocked", (blocked && BLOCKED) || (frozen && FROZEN) || "");
  }

  // --- changes -----------------------------------------------------------------------------

  /** The response to a change, or null if its outcome stays unknown. */
  async send(method, path, values, tell) {
    try {
      // With `explain`, errors name the figures of their rules.
      return await this.signer.change(method, path, { ...values, explain: true }, () => tell(REPEATING));
    } catch (error) {
      error.message = error.message.replace(/\d+\.\d+(?= [A-Z]|\))/g, trimmed);
      throw error;
    } finally {
      this.refresh();
    }
  }

  async change(method, path, values, tell) {
    const answer = await this.send(method, path, values, tell);
    if (!answer) throw new UnknownOutcome("Your orders and balances show whether it has taken effect.");
    return answer;
  }

  /**
   * Place an order in a row of `/markets`, and return its state.  A browser repeats a request by itself if its
   * connection dies; with a client id, the order is executed once.
   */
  async place(market, values, tell, clientId = crypto.randomUUID()) {
    const terms = { ...values, symbol: apiSymbolOf(market), newOrderRespType: "RESULT" };
    const answer = await this.send("POST", ...productOf(market).order(terms, clientId), tell).catch((error) => {
      if (error.code === WOULD_TRIGGER) error.message += otherTypeFor(values);
      throw error;
    });
    const state = answer ? this.news.newest(asState(answer, market), 0) : this.news.find(clientId);
    if (!state) throw new UnknownOutcome("The order may have been placed: look at your orders before you repeat it.");
    return state;
  }

  /** Cancel a row of the open orders or of the waiting stops. */
  cancel(row) {
    const { market, news } = this;
    const { symbol, orderId, algoId } = row;
    const order = asState(row, market);
    const request = algoId ? ["/fapi/v1/algoOrder", { algoId }] : [`${productOf(market).api}/order`, { symbol, orderId }];
    const action = async (tell) => {
      const { sequence } = news;
      const { executedQty = order.executedQty } = inSteps(await this.change("DELETE", ...request, tell), market);
      return this.announce(news.newest({ ...order, executedQty, status: "CANCELED" }, sequence));
    };
    return attempt(action, "Not cancelled", { about: nameOf(order) });
  }

  /** Tell a state in the order's own notice, which later states replace.  That leaves nothing else to say. */
  announce(state) {
    this.news.tell(state, true);
    return "";
  }

  async cancelAll(tell) {
    const { market } = this;
    this.news.expectCancels(this.lists.tables.orders.items);
    await this.change("DELETE", productOf(market).cancelAll, { symbol: apiSymbolOf(market) }, tell).catch((error) => {
      this.news.expectCancels([]);
      throw error;
    });
    return `All your orders in ${market.symbol} are cancelled.${isContract(market) ? " Waiting stops stay." : ""}`;
  }

  offerAmendment(row) {
    if (this.amendment.isSending) return this.amendment.open();
    const { symbol, orderId, side, origQty: quantity, price, stopPrice, isWorking } = row;
    this.amended = asState(row, this.market);
    this.amendment.offer("price", Number(price) > 0);
    this.amendment.offer("stopPrice", !isWorking && Number(stopPrice) > 0);
    this.terms = { quantity, price, stopPrice };
    this.amendment.open({ about: nameOf(this.amended), symbol, orderId, side, ...this.terms });
  }

  async amend({ symbol, orderId, side, ...terms }, tell) {
    const { market, news } = this;
    // A trailing stop or a peg moves by itself, and would be refused its own price.
    const changed = Object.entries(terms).filter(([name, value]) => value !== this.terms[name]);
    if (!changed.length) return `${nameOf(this.amended)}: stays as it is.`;
    const request = productOf(market).amendment({ symbol, orderId, side, ...terms }, Object.fromEntries(changed));
    const { sequence } = news;
    const state = { ...asState(await this.change("PUT", ...request, tell), market), report: "REPLACED" };
    if (isContract(market) && state.status === "CANCELED") {
      // As at Binance, these two amendments are executed as plain cancels.
      state.reason = Number(terms.quantity) <= Number(state.executedQty) ? "REDUCED_TO_ZERO" : "POST_ONLY_WOULD_TRADE";
    }
    return this.announce(news.newest(state, sequence));
  }
}

/** The advice for a stop that is on the side of the price where take-profits belong, or the reverse. */
function otherTypeFor({ side, type }) {
  const isStop = type.startsWith("STOP");
  const where = (side === "SELL") === isStop ? "above" : "below";
  return `. A ${side.toLowerCase()} ${where} that price is a ${isStop ? "take-profit" : "stop"}: choose that type`;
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
