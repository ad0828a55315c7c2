// The state of an order in words, for spot, contracts and conditional orders.  All messages about an order come from here.

import { inWords } from "./dom.js";
import { grouped, inFull, inSteps } from "./figures.js";
import { shortId } from "./orders.js";

const TYPES = {
  LIMIT_MAKER: "Post-only",
  STOP_LOSS: "Stop",
  STOP_LOSS_LIMIT: "Stop-limit",
  STOP_MARKET: "Stop",
  STOP: "Stop-limit",
  TAKE_PROFIT_MARKET: "Take-profit",
  TAKE_PROFIT: "Take-profit limit",
  TAKE_PROFIT_LIMIT: "Take-profit limit",
  TRAILING_STOP_MARKET: "Trailing stop",
};
export const TIMES = {
  GTC: "Till cancelled",
  GTX: "Post-only",
  DAY: "Day",
  GTD: "Till a date",
  IOC: "Immediate",
  FOK: "Fill or kill",
  OPG: "At the open",
  CLS: "At the close",
};
const STATUSES = { NEW: "Open", PARTIALLY_FILLED: "Partly filled", CANCELED: "Cancelled", REJECTED: "Refused" };
/** The ends that a trader has chosen with the terms of the order. */
const FORESEEN = {
  IOC_REMAINDER: "nothing more could trade at once",
  FOK_UNFILLED: "the whole quantity could not trade at once",
  MIN_QUANTITY_UNFILLED: "its minimum quantity could not trade at once",
  PARTNER_DONE: "the other order of its pair has traded or ended",
  POSITION_CLOSED: "the position was closed",
};
const REASONS = {
  ...FORESEEN,
  ACCOUNT_BLOCKED: "the account was blocked",
  ACCOUNT_FROZEN: "the account was frozen",
  AMOUNT_OUT_OF_LIMITS: "its value was outside the limits",
  AUCTION_REMAINDER: "the auction did not fill it",
  BEYOND_BAND: "it would have traded outside the price band",
  BEYOND_BRACKET: "the position would have been too large for its leverage",
  BEYOND_COLLAR: "it would have traded too far from the market's price",
  CLOSING_TIME: "the market has closed for good",
  INSUFFICIENT_FUNDS: "the account lacked the funds",
  INSUFFICIENT_MARGIN: "the account lacked the margin",
  LIQUIDATED: "the position was liquidated",
  MARKET_REMAINDER: "the book had nothing more to trade with",
  NOTHING_TO_REDUCE: "the position had no more to reduce",
  NOT_IN_THIS_PHASE: "the market was not trading",
  NO_LIQUIDITY: "the book had nothing to trade with",
  POSITION_OUT_OF_LIMITS: "the position would have exceeded its limit",
  POST_ONLY_WOULD_TRADE: "it was post-only and would have traded at once",
  REDUCED_TO_ZERO: "the new quantity was no more than what had been filled",
  SELF_TRADE_PREVENTED: "it would have traded with your own order",
};

export const typeInWords = (type) => TYPES[type] ?? inWords(type);

/** An order's type as the form calls it, and then its time in force unless that is the usual one. */
export function kindOf({ type, timeInForce, price }) {
  if (timeInForce === "GTX") return [TIMES.GTX];
  // In spot, this type has no limit.
  const name = typeInWords(type === "TAKE_PROFIT" && !Number(price) ? "TAKE_PROFIT_MARKET" : type);
  const isUsual = timeInForce === "GTC" || (timeInForce === "IOC" && !Number(price)) || type === "LIQUIDATION";
  return isUsual || !TIMES[timeInForce] ? [name] : [name, TIMES[timeInForce].toLowerCase()];
}

/** A response or a row of Binance's routes as a state, which lacks the reason.  `market` is a row of `/markets`. */
export function asState(row, market) {
  const { algoId, orderType, algoStatus, quantity, triggerPrice, ...order } = inSteps(row, market);
  const ofStop = { orderId: algoId, type: orderType, status: algoStatus, origQty: quantity, stopPrice: triggerPrice };
  const isWorking = order.isWorking ?? !(algoId || order.workingTime === -1);
  const avgPrice = order.avgPrice ?? order.cummulativeQuoteQty / order.executedQty;
  const state = { ...order, ...(algoId && ofStop), isWorking, avgPrice, market: market.symbol };
  return state.status === "EXPIRED_IN_MATCH" ? { ...state, status: "EXPIRED", reason: "SELF_TRADE_PREVENTED" } : state;
}

export const isOpen = ({ status }) => status === "NEW" || status === "PARTIALLY_FILLED";

/** Whether the exchange has ended or cut an order in a way that its trader did not expect. */
export const isSetback = ({ reason }) => Boolean(reason) && !(reason in FORESEEN);

/** The exchange gives no reason if it cancels all orders of an account or a market, whoever has asked for that. */
export const isMassCancel = ({ report, reason, isRequested }) => report === "CANCELED" && !reason && !isRequested;

export const statusOf = (state) => (isOpen(state) && !state.isWorking ? "Waiting" : (STATUSES[state.status] ?? inWords(state.status)));

/** Why an order has ended or was cut, or "". */
export function reasonOf(state) {
  const { reason, report, status, timeInForce } = state;
  if (reason) return REASONS[reason] ?? `of the rule "${inWords(reason).toLowerCase()}"`;
  if (isMassCancel(state)) return "all your orders were cancelled, by an operator or with your key";
  if (status !== "EXPIRED" || !report) return "";
  return timeInForce === "DAY" ? "the trading day was over" : "its time was up";
}

/** Such as "Order 7, buy 0.5 BTCUSDT, limit at 60,000.00". */
export function nameOf(state) {
  const { orderId, side, origQty, closePosition, market, price, stopPrice } = state;
  const quantity = closePosition && Number(stopPrice) ? "the whole position in" : grouped(origQty);
  const limit = Number(price) ? ` at ${grouped(price)}` : "";
  const [type, time] = kindOf(state);
  const terms = `${type.toLowerCase()}${limit}${time ? ` (${time})` : ""}`;
  return `Order ${shortId(orderId)}, ${side.toLowerCase()} ${quantity} ${market}, ${terms}`;
}

/** The sentence about an order in this state. */
export const sentenceOf = (state) => `${nameOf(state)}: ${[...whatHappened(state), outcomeOf(state)].join(", ")}.`;

function whatHappened(state) {
  const { report, status, triggeredBy, stopPrice, isWorking, executedQty } = state;
  if (isOpen(state) && state.reason) return [`reduced because ${reasonOf(state)}`];
  if (isOpen(state) && report === "REPLACED") return ["amended"];
  const hasSpotStopTriggered = Number(stopPrice) && (Number(executedQty) || (isOpen(state) && isWorking));
  return triggeredBy || hasSpotStopTriggered || status === "REJECTED" ? ["triggered"] : [];
}

function outcomeOf(state) {
  const { status, executedQty, origQty, avgPrice } = state;
  if (status === "TRIGGERED") return "triggered";
  const price = Number(avgPrice) > 0 ? ` at ${inFull(Number(avgPrice).toPrecision(10))}` : "";
  const filled = Number(executedQty) ? `filled ${grouped(executedQty)} of ${grouped(origQty)}${price}` : "";
  if (status === "FILLED") return filled;
  if (isOpen(state)) return filled ? `${filled}; the rest is open` : waitingOf(state);
  const reason = reasonOf(state);
  const end = `${statusOf(state).toLowerCase()}${reason && `, because ${reason}`}`;
  return filled ? `${filled}; the rest is ${end}` : end;
}

function waitingOf({ isWorking, stopPrice, type, timeInForce }) {
  const isMarketInAuction = type === "MARKET" && ["DAY", "OPG", "CLS"].includes(timeInForce);
  if (isWorking && !isMarketInAuction) return "open, nothing filled yet";
  if (Number(stopPrice)) return `waits for ${grouped(stopPrice)}`;
  return type.startsWith("TRAILING") ? "follows the price" : "waits for the auction";
}
