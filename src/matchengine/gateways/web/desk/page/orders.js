// The cells with which all panels show orders.

import { element } from "./dom.js";

const MAX_ID_DIGITS = 12;
const SHORT_ID_DIGITS = 6;

export const sideCell = (isBuy) => (isBuy ? ["Buy", "buy"] : ["Sell", "sell"]);

/** An id as long as Binance's shows only its end, and all digits under the pointer. */
export function idCell(id) {
  const title = String(id);
  return title.length > MAX_ID_DIGITS ? element("span", { title }, `…${title.slice(-SHORT_ID_DIGITS)}`) : title;
}
