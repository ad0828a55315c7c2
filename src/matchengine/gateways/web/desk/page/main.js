// Begins everything, chooses the market and the view, and has the keys.

import { get } from "./api.js";
import { showNodesToOperator, watchCluster } from "./cluster.js";
import { byId, setMarketTime, setOptions, setText } from "./dom.js";
import { Source, tell } from "./freshness.js";
import { offerLogin } from "./login.js";
import { Market, showTerms } from "./market.js";
import { dismiss, notify } from "./notices.js";
import { guardButtons } from "./once.js";
import { Operator } from "./operator.js";
import { Poll } from "./poll.js";
import { apiSymbolOf, isContract } from "./products.js";
import { offerThemes } from "./theme.js";
import { Trader } from "./trader.js";

const MARKETS_MS = 1500;

const market = new Market();
const symbols = byId("symbol");
let markets = [];
let trader, operator, pressedPrice;

async function readMarkets() {
  const found = await get("/markets").catch(forgetPhase);
  markets = [...found.markets, ...found.contracts];
  setMarketTime(found.time);
  byId("to-ranking").hidden = !found.hasRanking;
  setOptions(symbols, markets.map(({ symbol }) => symbol));
  if (!markets.length) tell("There is no market yet. List one as an operator, or with: matchengine instrument add");
  show();
}

function forgetPhase(error) {
  setText("phase", "Phase unknown");
  byId("phase").className = "phase";
  throw error;
}

/** Show the market that the address of the page names, or else the one that is shown, or the first. */
function show() {
  operator?.show(markets);
  // Not with decodeURIComponent, which refuses a single "%".  A symbol is ASCII.
  const named = location.hash.slice(1).replace(/%([0-9a-f]{2})/gi, (_, code) => String.fromCharCode(`0x${code}`));
  const withSymbol = (wanted) => markets.find(({ symbol }) => symbol === wanted);
  const found = withSymbol(named) ?? markets.find((each) => apiSymbolOf(each) === named);
  const chosen = found ?? withSymbol(market.symbol) ?? markets[0];
  if (!chosen) return;
  if (named && !found) notify(`${named} is not listed, so the page shows ${chosen.symbol}.`, true, "market");
  else if (chosen.symbol !== market.symbol) notify("", false, "market");
  if (chosen.symbol !== named) choose(chosen.symbol);
  document.body.dataset.product = isContract(chosen) ? "futures" : "spot";
  market.book.terms = chosen;
  if (chosen.symbol !== market.symbol) {
    symbols.value = chosen.symbol;
    market.show(chosen.symbol);
  }
  showTerms(chosen);
  trader?.show(chosen, markets);
}

function choose(symbol) {
  history.replaceState(null, "", `#${encodeURIComponent(symbol)}`);
}

function showView(view) {
  document.body.dataset.view = view;
  for (const name of ["market", "operator"]) byId(`to-${name}`).ariaCurrent = name === view ? "page" : null;
}

function press(event) {
  if (event.target.closest("dialog")) return;
  if (event.key === "Escape") document.activeElement.blur();
  // The list of markets would take a key for the beginning of a symbol.
  const isTyping = event.target !== symbols && event.target.matches("input:not([type=radio], [type=checkbox]), select");
  if (event.ctrlKey || event.altKey || event.metaKey || isTyping) return;
  const side = { b: "BUY", s: "SELL" }[event.key];
  if (side && trader) trader.ticket.begin(side);
  else if (event.key === "m") symbols.focus();
  else return;
  event.preventDefault();
}

// The price that is there when the button goes down: the book may move before it comes up.  A finger that scrolls the
// page goes down as well, but does not click.
for (const side of [byId("asks"), byId("bids")]) {
  side.onpointerdown = ({ target }) => (pressedPrice = target.closest("tr")?.dataset.price);
  side.onclick = () => pressedPrice && trader?.ticket.takePrice(pressedPrice);
}
symbols.onchange = () => {
  choose(symbols.value);
  show();
};
for (const view of ["market", "operator"]) byId(`to-${view}`).onclick = () => showView(view);
byId("dismiss").onclick = dismiss;
document.addEventListener("keydown", press);
addEventListener("hashchange", show);

guardButtons();
offerThemes(() => [market.chart, market.book].forEach((part) => part.draw()));
watchCluster();
const listing = new Poll(readMarkets, MARKETS_MS, new Source("markets-panel"));
offerLogin((signer, role) => {
  if (role === "trader") trader = new Trader(signer, market.book, market.chart);
  else operator = new Operator(signer, listing);
  if (operator) showNodesToOperator(signer);
  showView(trader ? "market" : "operator");
  show();
});
