// Begins everything, and has the keys.

import { get } from "./api.js";
import { Account } from "./account.js";
import { watchCluster } from "./cluster.js";
import { byId } from "./dom.js";
import { Market, tellFailure } from "./market.js";

const THEME = "matchengine-theme";
const RETRY_MS = 2000;

const market = new Market();
const account = new Account(market);
const symbols = byId("symbol");

/** The markets, as soon as there is one. */
async function readSymbols() {
  for (;;) {
    try {
      const found = await get("/api/v3/ticker/price");
      if (found.length) return found.map(({ symbol }) => symbol);
      byId("connection").textContent = "There is no market yet. Add one with: matchengine instrument add ACME";
    } catch (error) {
      tellFailure(error);
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

function show(symbol) {
  history.replaceState(null, "", `#${encodeURIComponent(symbol)}`);
  if (symbol === market.symbol) return;
  // A price or a quantity of another market could be far from any that is meant for this one.
  const { quantity, price, stopPrice } = byId("order-form").elements;
  quantity.value = price.value = stopPrice.value = "";
  symbols.value = symbol;
  market.show(symbol);
  account.clear();
  account.adapt();
  account.readSoon();
}

/** The market that the address of the page names, or else the first one. */
function wanted(symbols) {
  // Not decoded, because not every text can be.
  const text = location.hash.slice(1);
  return symbols.find((symbol) => [symbol, encodeURIComponent(symbol)].includes(text)) ?? symbols[0];
}

let pressedPrice = "";

function notePrice(event) {
  pressedPrice = event.target.closest("tr")?.dataset.price;
}

function takePrice() {
  if (pressedPrice) byId("order-form").elements.price.value = pressedPrice;
}

function setTheme(theme) {
  document.documentElement.style.colorScheme = theme;
  market.chart.draw();
  market.book.draw();
}

function press(event) {
  if (event.key === "Escape") document.activeElement.blur();
  if (event.ctrlKey || event.altKey || event.metaKey || event.target.matches("input, select")) return;
  const side = { b: "BUY", s: "SELL" }[event.key];
  const form = byId("order-form");
  if (side && !form.hidden) {
    event.preventDefault();
    form.elements.side.value = side;
    account.adapt();
    form.elements.quantity.focus();
    form.elements.quantity.select();
  } else if (event.key === "m") {
    event.preventDefault();
    symbols.focus();
  }
}

// The price that is there when the button goes down: the book may move before it comes up.  A finger that scrolls the
// page goes down as well, but does not click.
byId("asks").onpointerdown = byId("bids").onpointerdown = notePrice;
byId("asks").onclick = byId("bids").onclick = takePrice;
byId("theme").onclick = () => {
  const isDark = getComputedStyle(document.documentElement).colorScheme === "dark";
  const isDarkNow = isDark || (!localStorage.getItem(THEME) && matchMedia("(prefers-color-scheme: dark)").matches);
  const theme = isDarkNow ? "light" : "dark";
  localStorage.setItem(THEME, theme);
  setTheme(theme);
};
document.addEventListener("keydown", press);
symbols.onchange = () => show(symbols.value);
setTheme(localStorage.getItem(THEME) ?? "");
watchCluster();

const found = await readSymbols();
symbols.replaceChildren(...found.map((symbol) => new Option(symbol)));
show(wanted(found));
addEventListener("hashchange", () => show(wanted(found)));
