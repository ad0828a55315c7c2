// Numbers as text.  The gateway's decimal strings keep their digits: a float would lose some, or get an exponent.

const DECIMAL = /^\d+(\.\d+)?$/;
const NONE = "–";

export const decimalsOf = (text) => (text.split(".")[1] ?? "").length;

/** With commas between the thousands; a dash for null. */
export const grouped = (text) => text?.replace(/\d+/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, ",")) ?? NONE;

/** Grouped, and without zeros at the end of a fraction beyond its second digit. */
export const trimmed = (text) => grouped(text?.replace(/(\.\d\d\d*?)0+$/, "$1"));

/** Without the zeros at its end that `step` does not have. */
export function shortened(text, step) {
  const [whole, fraction = ""] = text.split(".");
  const kept = fraction.replace(/0+$/, "").padEnd(decimalsOf(step), "0");
  return kept ? `${whole}.${kept}` : whole;
}

/** Amounts by name, each with the decimals that the finest of them needs, and at least two. */
export function inColumn(amounts) {
  const decimals = Math.max(...Object.values(amounts).map((amount) => decimalsOf(shortened(amount, "0.01"))));
  const step = (0).toFixed(decimals);
  return Object.fromEntries(Object.entries(amounts).map(([name, amount]) => [name, grouped(shortened(amount, step))]));
}

const STEPS = {
  price: "tick",
  stopPrice: "tick",
  triggerPrice: "tick",
  qty: "lot",
  quantity: "lot",
  origQty: "lot",
  executedQty: "lot",
};

/** A row of Binance's API, which has eight decimals, with only those of the tick and the lot of its `market`. */
export function inSteps(row, market) {
  const names = Object.keys(STEPS).filter((name) => name in row);
  return { ...row, ...Object.fromEntries(names.map((name) => [name, shortened(row[name], market[STEPS[name]])])) };
}

/** A float with all its meaningful digits, as on an axis. */
export const { format: inFull } = new Intl.NumberFormat("en", { maximumSignificantDigits: 12 });

/** An average price, which can have any number of digits. */
export const mean = (price) => (price === null ? NONE : inFull(Number(price).toPrecision(8)));

/** A computed figure, such as a liquidation price, with the decimals of `step`. */
export const rounded = (figure, step) => grouped(Number(figure).toFixed(decimalsOf(step)));

export const inCents = (amount) => rounded(amount, "0.01");

/** Whole numbers whose thousands are set apart by one sign throughout. */
const GROUPS = /^[1-9]\d{0,2}([.,'’\s])\d{3}(\1\d{3})*$/;

/**
 * The decimal strings that a typed number can mean: none, one, or two as for 1,000.  `step` is the tick or lot of its
 * field, if that is known.
 */
export function readingsOf(typed, step) {
  const text = typed.trim().replace(/[，．０-９]/g, (wide) => wide.normalize("NFKC"));
  const asWhole = (part) => (/^\d+$/.test(part) ? part : GROUPS.test(part) ? part.replace(/\D/g, "") : null);
  const [, before, mark, fraction] = /^(.*)([.,])(\d*)$/.exec(text) ?? [];
  const start = mark && !before.includes(mark) && (before || fraction) ? asWhole(before || "0") : null;
  const [whole, decimal] = [asWhole(text), start && (fraction ? `${start}.${fraction}` : start)];
  if (!whole || !decimal) return [whole, decimal].filter(Boolean);
  // The page's own spelling decides, but only where the field gives no reason to expect the other one.
  if (mark === "," && step && !decimalsOf(step)) return [whole];
  if (mark === "." && (!step || decimalsOf(step) >= fraction.length)) return [decimal];
  return [whole, decimal.replace(/\.?0+$/, "")];
}

/** The most whole lots that cost no more than `percent` of `funds`, at `price` plus a `fee` in millionths. */
export function shareOf(funds, percent, lot, price = "1", fee = 0) {
  const cost = product(product(price, lot), String(1_000_000 + fee));
  if (!Number(cost)) return null;
  const decimals = Math.max(decimalsOf(funds), decimalsOf(cost));
  const units = (text) => BigInt(text.replace(".", "") + "0".repeat(decimals - decimalsOf(text)));
  return product(String((units(funds) * BigInt(percent * 10_000)) / units(cost)), lot);
}

/** Price times quantity, exactly; null unless both are numbers. */
export function product(price, quantity) {
  if (!DECIMAL.test(price) || !DECIMAL.test(quantity)) return null;
  const decimals = decimalsOf(price) + decimalsOf(quantity);
  const digits = String(BigInt(price.replace(".", "")) * BigInt(quantity.replace(".", ""))).padStart(decimals + 1, "0");
  return decimals ? `${digits.slice(0, -decimals)}.${digits.slice(-decimals)}` : digits;
}

/** A profit with its sign, and the class for its colour.  In cents, or finer if the `largest` is below 1. */
export function profitOf(text, largest = Math.abs(text)) {
  if (text === null) return [NONE, "quiet"];
  const decimals = largest > 0 && largest < 1 ? Math.min(2 - Math.floor(Math.log10(largest)), 18) : 2;
  const digits = { minimumFractionDigits: 2, maximumFractionDigits: decimals, signDisplay: "exceptZero" };
  const shown = new Intl.NumberFormat("en", digits).format(text);
  return [shown, { "+": "buy", "-": "sell" }[shown[0]] ?? ""];
}
