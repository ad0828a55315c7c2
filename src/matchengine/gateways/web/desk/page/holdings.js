// The columns of a position in the spot market.  They have all that its profit is made of.

import { withNote } from "./dom.js";
import { grouped, mean, profitOf, shortened, trimmed } from "./figures.js";

const tradedCell = (quantity, price) => (price ? withNote(grouped(quantity), `at ${mean(price)}`) : "–");

function feesCell({ baseFees, base, fees, asset }) {
  const paid = [[baseFees, base], [fees, asset]].filter(([amount]) => Number(amount));
  return paid.map(([amount, name]) => `${trimmed(amount)}\u00a0${name}`).join("\n") || "–";
}

/** For the rows of `/positions`. */
export const HOLDING = {
  Market: ({ symbol }) => symbol ?? "Redeemed markets",
  Bought: ({ bought, avgBuyPrice }) => tradedCell(bought, avgBuyPrice),
  Sold: ({ sold, avgSellPrice }) => tradedCell(sold, avgSellPrice),
  Fees: feesCell,
  Position: ({ held, quantity, lastPrice }) => {
    if (!quantity) return "–";
    // Without the fees in the base asset, only the sum of the trades is known.
    if (!held) return withNote(grouped(quantity), "before fees");
    return withNote(grouped(shortened(held, quantity)), `last ${grouped(lastPrice)}`);
  },
  Profit: ({ profit, asset }) => {
    const [text, colour] = profitOf(profit);
    return [`${text} ${asset}`, colour];
  },
};
