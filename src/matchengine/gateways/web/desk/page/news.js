// Tells a trader what becomes of the account's orders in all markets, and replaces what is no longer true.

import { isShown, notify } from "./notices.js";
import { isMassCancel, isOpen, isSetback, sentenceOf } from "./states.js";

/** Orders whose states are remembered.  The response to a click must still find its own among those of a bot. */
const KEPT = 1000;

/** A conditional order and the order that it enters are one matter. */
const subjectOf = ({ orderId, triggeredBy }) => `order ${triggeredBy || orderId}`;

/** Whether the trader would otherwise not know. */
function isNews(state) {
  if (state.reason) return true;
  if (state.status === "CANCELED") return isMassCancel(state);
  return ["TRADE", "TRIGGERED"].includes(state.report) || !isOpen(state);
}

export class News {
  constructor(signer) {
    this.signer = signer;
    /** The latest state of each subject, the oldest first. */
    this.states = new Map();
    /** By order ids, the reasons that this page knows and the exchange's reports lack. */
    this.causes = new Map();
    /** Of the last report that was heard of; null before the first. */
    this.sequence = null;
    /** The order of the form: its `clientId`, its `subject` once that is known, and the form's `tell`. */
    this.followed = null;
    /** The ids of the orders that this page is cancelling together. */
    this.cancelled = new Set();
    /** The mass cancels that a block may explain. */
    this.unexplained = [];
  }

  /** Take the state from an event. */
  take(heard) {
    const state = this.explained(heard);
    const subject = subjectOf(state);
    this.sequence = state.sequence;
    this.states.delete(subject);
    this.states.set(subject, state);
    if (this.states.size > KEPT) this.states.delete(this.states.keys().next().value);
    if (isMassCancel(state)) this.unexplained.push(state);
    // A blocked account places no order.
    else if (state.report === "NEW") this.unexplained = [];
    this.tell(state, isNews(state));
  }

  /** Tell what has happened while no events came.  Call it whenever they begin. */
  async catchUp() {
    this.missedAfter ??= this.sequence;
    const states = await this.signer.read("/reports");
    const isMissed = (state) => state.sequence > (this.states.get(subjectOf(state))?.sequence ?? 0);
    const latest = Math.max(this.sequence, ...states.map(({ sequence }) => sequence));
    for (const state of states) {
      if (this.missedAfter !== null && state.sequence > this.missedAfter && isMissed(state)) this.take(state);
    }
    this.missedAfter = null;
    this.sequence = latest;
  }

  /** Replace all that is shown about an order.  With `needsNotice`, it gets a notice even if it has none. */
  tell(state, needsNotice) {
    const { followed } = this;
    const subject = subjectOf(state);
    const told = [sentenceOf(state), isSetback(state)];
    if (needsNotice || isShown(subject)) notify(...told, subject);
    if (!followed) return;
    if (state.clientOrderId === followed.clientId) followed.subject = subject;
    if (subject === followed.subject) followed.tell(...told);
  }

  /** The state of the order with this client id, if an event has told it. */
  find(clientId) {
    return this.states.values().find(({ clientOrderId }) => clientOrderId === clientId);
  }

  /** The state in a response, unless an event has told one since `sequence`, when the request was sent. */
  newest(state, sequence) {
    if (state.reason) this.causes.set(state.orderId, state.reason);
    const heard = this.states.values().find(({ orderId, triggeredBy }) => [orderId, triggeredBy].includes(state.orderId));
    return heard?.sequence > sequence ? this.explained(heard) : { ...state, triggeredBy: heard?.triggeredBy };
  }

  /** A state with what only this page knows. */
  explained(state) {
    const isRequested = state.isRequested || this.cancelled.has(state.orderId);
    return { ...state, isRequested, reason: state.reason || this.causes.get(state.orderId) };
  }

  /** Give a reason to states that were told without one. */
  explain(states, reason) {
    for (const state of states) {
      this.causes.set(state.orderId, reason);
      this.tell(this.explained(state), true);
    }
  }

  /** The trader is cancelling these orders together, and needs no notice for each. */
  expectCancels(orders) {
    this.cancelled = new Set(orders.map(({ orderId }) => orderId));
  }
}
