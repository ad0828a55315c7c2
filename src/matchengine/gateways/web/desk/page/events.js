// What the events of an account change in its lists, as rows in the form of the responses.

import { isOpen } from "./states.js";

/** The key of a row in each list.  An account that trades with itself has two fills of one trade. */
export const KEYS = {
  balances: ({ asset }) => asset,
  orders: ({ orderId }) => String(orderId),
  history: ({ orderId }) => String(orderId),
  fills: ({ id, orderId }) => `${id} ${orderId}`,
  stops: ({ algoId }) => String(algoId),
};

/** The changes of an event.  Each has the name of a `list`, a `row`, and whether the row `isGone` from the list. */
export function changesOf(event) {
  if (event.e === "orderState") return [{ list: "history", row: event }];
  if (event.e === "outboundAccountPosition") return event.B.map(ofBalance);
  if (event.e === "executionReport") return ofOrder(event, inPair(event), { isBuyer: event.S === "BUY" });
  if (event.e === "ORDER_TRADE_UPDATE") return ofOrder(event.o, inContract(event.o), fillInContract(event.o));
  if (event.e === "ALGO_UPDATE") return [ofStop(event)];
  return [];
}

function ofBalance({ a: asset, f: free, l: locked }) {
  return { list: "balances", row: { asset, free, locked }, isGone: !Number(free) && !Number(locked) };
}

/** Both products use these letters.  `orderFields` and `fillFields` are those of one product. */
function ofOrder({ s, i, c, S, o, f, p, q, z, x, X, T, t, L, l, n, N }, orderFields, fillFields) {
  if (x === "REJECTED") return [];
  const terms = { side: S, type: o, timeInForce: f, price: p, origQty: q };
  const order = { symbol: s, orderId: i, clientOrderId: c, ...terms, executedQty: z, status: X, time: T, ...orderFields };
  const fill = { symbol: s, id: t, orderId: i, time: T, price: L, qty: l, commission: n, commissionAsset: N, ...fillFields };
  return [{ list: "orders", row: order, isGone: !isOpen(order) }, ...(Number(l) ? [{ list: "fills", row: fill }] : [])];
}

const inPair = ({ O, P, Z, w, gp }) => ({ time: O, stopPrice: P, cummulativeQuoteQty: Z, isWorking: w, peggedPrice: gp });
const inContract = ({ ap, R, ps }) => ({ avgPrice: ap, reduceOnly: R, positionSide: ps });
const fillInContract = ({ S, rp }) => ({ buyer: S === "BUY", realizedPnl: rp });

function ofStop({ T, o: { s, aid, o, S, ps, q, tp, p, wt, cp, R, X } }) {
  const terms = { orderType: o, side: S, positionSide: ps, quantity: q, triggerPrice: tp, price: p, workingType: wt };
  const row = { symbol: s, algoId: aid, ...terms, closePosition: cp, reduceOnly: R, createTime: T };
  return { list: "stops", row, isGone: X !== "NEW" };
}
