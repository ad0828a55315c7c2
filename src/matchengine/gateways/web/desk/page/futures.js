// A trader's futures account: its events, its wallet, and its leverage and margin type in the contract that is shown.

import { RequestError, Socket } from "./api.js";
import { byId, setText } from "./dom.js";
import { inCents, inColumn, profitOf, trimmed } from "./figures.js";
import { Dialog } from "./forms.js";
import { Source } from "./freshness.js";
import { Liquidations } from "./liquidations.js";
import { notify } from "./notices.js";
import { Poll } from "./poll.js";
import { Positions, marginOf } from "./positions.js";
import { FUTURES, isContract } from "./products.js";

/** Profits change with the mark, of which the account's events say nothing. */
const PROFITS_MS = 3000;
const SUBSCRIBED = 1;
const PANELS = ["wallet-panel", "positions-panel", "available"];

export class FuturesAccount {
  constructor(trader, chart) {
    this.trader = trader;
    this.signer = trader.signer;
    this.positions = new Positions(trader, chart);
    this.liquidations = new Liquidations(this.signer.key);
    this.makeDialogs();
    this.poll = new Poll(() => this.read(), PROFITS_MS, new Source(...PANELS));
    this.statement = new Poll(() => this.readStatement(), PROFITS_MS, new Source("wallet-balance", "wallet-parts"));
    // No event tells that a bot has chosen another position mode.
    byId("order-form").addEventListener("focusin", () => this.refresh());
    this.source = new Source(...PANELS, "orders-panel");
    this.events = new Socket("/page/private/stream", {
      onOpen: () => this.subscribe(),
      onMessage: (message) => this.take(message),
      onClose: (error) => this.source.fail(error),
      probe: "LIST_SUBSCRIPTIONS",
    });
  }

  makeDialogs() {
    const margin = new Dialog("margin-form", "Not changed", (values, tell) => this.setMargin(values, tell));
    byId("open-margin").onclick = () => {
      const { futuresSymbol: symbol, maxLeverage } = this.trader.market;
      margin.fields.leverage.max = maxLeverage;
      margin.open({ about: `${symbol}, up to ${maxLeverage}×`, symbol, ...this.settingsOf(symbol) });
    };
    const transfer = new Dialog("transfer-form", "Not transferred", (values, tell) => this.transfer(values, tell));
    // Amounts are shown in cents, so 1.000 may well mean a thousand.
    transfer.stepOf = () => "0.01";
    byId("open-transfer").onclick = () => {
      const asset = this.trader.market.quote;
      const inSpot = trimmed(this.trader.ticket.free(asset));
      const inFutures = trimmed(this.account.maxWithdrawAmount);
      transfer.open({ about: `Free ${asset}: ${inSpot} in spot, ${inFutures} in futures`, asset });
    };
  }

  async subscribe() {
    const { events } = this;
    const { socket } = events;
    try {
      const answer = await this.signer.change("POST", "/fapi/v1/listenKey", {}, () => {});
      if (socket !== events.socket) return;
      if (answer) events.send({ id: SUBSCRIBED, method: "SUBSCRIBE", params: [answer.listenKey] });
      else events.restart();
    } catch (error) {
      if (socket === events.socket) events.restart(error);
    }
  }

  take({ id, error, data }) {
    if (error) return this.events.restart(new RequestError(error));
    if (data?.e === "listenKeyExpired") return this.events.restart();
    if (data?.e === "MARGIN_CALL") notify(`Margin call: ${data.p[0].s} is close to liquidation.`, true, "margin call");
    if (data) this.trader.lists.take(data, FUTURES);
    // No event has the rate of a trailing stop.
    if (data?.o?.o === "TRAILING_STOP_MARKET") this.trader.lists.poll.soon();
    if (id === SUBSCRIBED) {
      this.source.succeed();
      for (const poll of [this.poll, this.statement, this.trader.lists.poll]) poll.soon();
    }
    // Events lack the margins and the liquidation prices, so the next poll reads them.
    this.isStale = true;
    this.hasNewBalance ||= id === SUBSCRIBED || data?.e === "ACCOUNT_UPDATE";
  }

  /** Forget what belongs to the market that was shown. */
  begin() {
    this.commission = null;
    this.positions.showStops([]);
    byId("open-margin").disabled = true;
    setText("open-margin", "Margin and leverage");
  }

  refresh() {
    this.isStale = true;
    this.poll.soon();
    this.statement.soon();
  }

  async read() {
    const { market } = this.trader;
    const mayHaveChanged = this.isStale || this.held?.length;
    if (!mayHaveChanged || !isContract(market)) return;
    this.isStale = false;
    const [account, positions, commission] = await Promise.all([
      this.signer.read("/fapi/v2/account"),
      this.signer.read("/fapi/v2/positionRisk"),
      // This call weighs more than the others together, and a rate seldom changes.
      this.commission ?? this.signer.read("/fapi/v1/commissionRate", { symbol: market.futuresSymbol }),
    ]).catch((error) => {
      this.isStale = true;
      throw error;
    });
    if (market.symbol !== this.trader.market.symbol) return;
    this.account = account;
    this.commission = commission;
    this.held = positions.filter(({ positionAmt }) => Number(positionAmt));
    const contractOf = ({ symbol }) => this.trader.markets.find(({ futuresSymbol }) => futuresSymbol === symbol);
    this.positions.show(this.held.filter(contractOf).map((position) => ({ ...position, market: contractOf(position) })));
    this.showWallet(market.quote);
    this.showMargin(account.positions.filter(({ symbol }) => symbol === market.futuresSymbol));
  }

  /** Read the balance with its parts, in every market, because they come with the liquidations. */
  async readStatement() {
    if (!this.hasNewBalance) return;
    this.hasNewBalance = false;
    const { asset, balance, parts, liquidations } = await this.signer.read("/wallet").catch((error) => {
      this.hasNewBalance = true;
      throw error;
    });
    // Rounded parts would not add up to the balance.
    const exact = inColumn({ balance, ...parts });
    setText("wallet-balance", `${exact.balance} ${asset}`);
    for (const [name, amount] of Object.entries(parts)) setText(`wallet-${name}`, `${amount > 0 ? "+" : ""}${exact[name]}`);
    byId("wallet-realizedProfit").className = profitOf(parts.realizedProfit)[1];
    for (const name of ["liquidations", "notKept"]) byId(`wallet-${name}`).closest("div").hidden = !Number(parts[name]);
    this.liquidations.show(liquidations, asset);
  }

  showWallet(asset) {
    const { totalUnrealizedProfit, totalOpenOrderInitialMargin } = this.account;
    const margin = this.held.reduce((sum, position) => sum + marginOf(position), Number(totalOpenOrderInitialMargin));
    const [profit, colour] = profitOf(totalUnrealizedProfit);
    setText("wallet-margin", `${inCents(margin)} ${asset}`);
    setText("wallet-profit", `${profit} ${asset}`);
    byId("wallet-profit").className = colour;
    byId("open-transfer").disabled = false;
  }

  /** `positions` are the account's rows for the contract: one, two in hedge mode, or none after its delisting. */
  showMargin(positions) {
    if (!positions.length) return;
    const [{ isolated, leverage, positionSide }] = positions;
    setText("open-margin", `${isolated ? "Isolated" : "Cross"} margin · ${leverage}×`);
    byId("open-margin").disabled = false;
    const { ticket } = this.trader;
    const available = this.account.availableBalance;
    const takerFee = Math.round(this.commission.takerCommissionRate * 1_000_000);
    ticket.margin = { available, leverage, takerFee, positions, isHedged: positionSide !== "BOTH" };
    ticket.adapt();
  }

  settingsOf(symbol) {
    const { isolated, leverage } = this.account.positions.find((each) => each.symbol === symbol);
    return { marginType: isolated ? "ISOLATED" : "CROSSED", leverage };
  }

  async setMargin({ symbol, marginType, leverage }, tell) {
    const set = (name, value) => this.trader.change("POST", `/fapi/v1/${name}`, { symbol, [name]: value }, tell);
    // The API refuses the margin type that is already set.
    const isNewType = marginType !== this.settingsOf(symbol).marginType;
    if (isNewType) await set("marginType", marginType);
    await set("leverage", leverage).catch((error) => {
      if (isNewType && error instanceof RequestError) error.message += " (only the margin type has changed)";
      throw error;
    });
    return `${symbol} has ${marginType === "ISOLATED" ? "isolated" : "cross"} margin and ${leverage}× leverage.`;
  }

  async transfer(values, tell) {
    await this.trader.change("POST", "/sapi/v1/asset/transfer", values, tell);
    return `Moved ${values.amount} ${values.asset} to ${values.type === "MAIN_UMFUTURE" ? "futures" : "spot"}.`;
  }
}
