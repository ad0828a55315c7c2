// The cells with which all panels show orders.

import { element } from "./dom.js";

const MAX_ID_DIGITS = 12;
const SHORT_ID_DIGITS = 6;

export const sideCell = (isBuy) => (isBuy ? ["Buy", "buy"] : ["Sell", "sell"]);

/** An id as long as Binance's shows only its end. */
export function shortId(id) {
  const digits = String(id);
  return digits.length > MAX_ID_DIGITS ? `…${digits.slice(-SHORT_ID_DIGITS)}` : digits;
}

/** With all digits under the pointer. */
export const idCell = (id) => element("span", { title: String(id) }, shortId(id));
