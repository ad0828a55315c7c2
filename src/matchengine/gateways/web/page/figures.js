// Numbers as text.  The gateway's decimal strings keep their digits: a float would lose some, or get an exponent.

const DECIMAL = /^\d+(\.\d+)?$/;
const NONE = "–";

export const decimalsOf = (text) => (text.split(".")[1] ?? "").length;

/** With commas between the thousands; a dash for null. */
export const grouped = (text) => text?.replace(/\d+/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, ",")) ?? NONE;

/** Grouped, and without zeros at the end of a fraction beyond its second digit. */
export const trimmed = (text) => grouped(text?.replace(/(\.\d\d\d*?)0+$/, "$1"));

/** A float with all its meaningful digits, as on an axis. */
export const { format: inFull } = new Intl.NumberFormat("en", { maximumSignificantDigits: 12 });

/** Price times quantity, exactly; null unless both are numbers. */
export function product(price, quantity) {
  if (!DECIMAL.test(price) || !DECIMAL.test(quantity)) return null;
  const decimals = decimalsOf(price) + decimalsOf(quantity);
  const digits = String(BigInt(price.replace(".", "")) * BigInt(quantity.replace(".", ""))).padStart(decimals + 1, "0");
  return decimals ? `${digits.slice(0, -decimals)}.${digits.slice(-decimals)}` : digits;
}

/** A profit with its sign, and the class for its colour.  In cents, or finer until the `largest` has three digits. */
export function profitOf(text, largest = Math.abs(text)) {
  if (text === null) return [NONE, "quiet"];
  const decimals = largest > 0 && largest < 1 ? Math.min(2 - Math.floor(Math.log10(largest)), 18) : 2;
  const digits = { minimumFractionDigits: decimals, maximumFractionDigits: decimals, signDisplay: "exceptZero" };
  const shown = new Intl.NumberFormat("en", digits).format(text);
  return [shown, { "+": "buy", "-": "sell" }[shown[0]] ?? ""];
}
