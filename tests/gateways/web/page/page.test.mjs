// The modules of the page, without a browser.  Run by test_page_modules.py.

import assert from "node:assert/strict";
import { test } from "node:test";

import { answer, byId, requests, sockets, turns } from "./browser.mjs";

const PAGE = process.env.PAGE;
const { Market } = await import(`${PAGE}/market.js`);
const { RequestError, Signer, Socket } = await import(`${PAGE}/api.js`);
const { grouped, product, profitOf, readingsOf, shareOf, trimmed } = await import(`${PAGE}/figures.js`);
const { Source } = await import(`${PAGE}/freshness.js`);
const { Lists } = await import(`${PAGE}/lists.js`);
const { News } = await import(`${PAGE}/news.js`);
const { Poll } = await import(`${PAGE}/poll.js`);
const { FUTURES, SPOT } = await import(`${PAGE}/products.js`);
const { Operator } = await import(`${PAGE}/operator.js`);
const { Ticket } = await import(`${PAGE}/ticket.js`);
const { Trader } = await import(`${PAGE}/trader.js`);

const trade = (id, price) => ({ id, price, qty: "1", time: 0, isBuyerMaker: true });
const depth = (lastUpdateId, bid) => ({ lastUpdateId, bids: [[bid, "2"]], asks: [] });

/** Show a market, and tell that its streams have begun. */
async function show(market, symbol) {
  market.book.terms = { tick: symbol === "ACME" ? "0.01" : "1", lot: "1" };
  market.show(symbol);
  const socket = sockets.at(-1);
  socket.onopen();
  socket.hear({ id: socket.sent[0]?.id, result: null });
  await turns();
  return socket;
}

async function answerAll(bid) {
  await answer("klines", []);
  await answer("depth", depth(5, bid));
}

/** Takes the clock from the page during a test; returns a function that lets seconds pass. */
function clockOf({ mock }) {
  mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  // In steps, because callbacks see only the time at which a step ends.
  return (seconds) => Array.from({ length: 4 * seconds }, () => mock.timers.tick(250));
}

const market = new Market();

test("nothing of a market is shown below the name of another one", async () => {
  (await show(market, "ACME")).hear({ data: { e: "lastTrades", trades: [trade(1, "98.00")] } });
  await answerAll("99.00");
  assert.match(byId("bids").textContent, /^99.00 2/);
  assert.equal(byId("last").textContent, "98.00");
  await show(market, "BTCUSD");
  const shown = ["bids", "trades", "last", "spread"].map((id) => byId(id).textContent);
  assert.deepEqual(shown, ["", "", "–", ""]);
  await answerAll("60000");
  assert.match(byId("bids").textContent, /^60,000 2/);
});

test("the trades are those of the latest event, the newest first", async () => {
  const socket = await show(market, "ACME");
  socket.hear({ data: { e: "lastTrades", trades: [trade(1, "98.00"), trade(2, "97.00000000")] } });
  await answerAll("99.00");
  assert.equal(byId("last").textContent, "97.00");
  assert.equal(byId("trades").rows.length, 2);
});

test("the book is that of the latest event, however many levels have gone", async () => {
  const socket = await show(market, "ACME");
  await answerAll("99.00");
  socket.hear({ data: { lastUpdateId: 9, bids: [["5.00000000", "1.00000000"]], asks: [["6.00", "1"]] } });
  await turns();
  assert.match(byId("bids").textContent, /^5.00 1 /);
  assert.equal(byId("spread").textContent, "spread 1.00");
});

test("a connection whose network is gone is replaced", async (context) => {
  const pass = clockOf(context);
  await show(market, "ACME");
  const before = sockets.length;
  pass(17);
  assert.equal(sockets.length, before + 1);
  market.socket.end();
  requests.length = 0;
});

test("a quiet socket asks for signs of life", (context) => {
  const pass = clockOf(context);
  const quiet = new Socket("/ws-api/v3", { onMessage: assert.fail, probe: "ping" });
  const events = sockets.at(-1);
  pass(7);
  assert.equal(events.sent[0].method, "ping");
  events.hear({ id: "ping", result: {} });
  pass(14);
  assert.equal(sockets.at(-1), events);
  pass(3);
  assert.notEqual(sockets.at(-1), events);
  quiet.end();
});

test("an id as large as Binance's keeps its digits, and a text stays as it is", () => {
  const heard = [];
  const socket = new Socket("/private/stream", { onMessage: (message) => heard.push(message) });
  const text = '"i":8389765519000000001,';
  sockets.at(-1).onmessage({ data: `{${text}"T":1700000000000,"c":${JSON.stringify(text)}}` });
  socket.end();
  assert.deepEqual(heard, [{ i: "8389765519000000001", T: 1700000000000, c: text }]);
});

test("a wall does not set the scale of the book", async () => {
  const bids = [["99", "1"], ["98", "3"], ["50", "20000"]];
  const shares = [];
  for (const line of byId("bids").rows) line.style.setProperty = (_name, share) => shares.push(share);
  market.book.take({ lastUpdateId: 99, bids, asks: [["100", "2"]] });
  await turns();
  assert.deepEqual(shares.slice(0, 4), ["25%", "100%", "100%", "0"]);
  assert.deepEqual(market.book.depth.ranges.y, [0, 4]);
});

test("numbers keep their digits", () => {
  assert.deepEqual(["0.00012", "-1234567.1234", null].map(grouped), ["0.00012", "-1,234,567.1234", "–"]);
  assert.deepEqual(["1000.00000000", "0.10200", "100", "0.5"].map(trimmed), ["1,000.00", "0.102", "100", "0.5"]);
  assert.equal(product("0.00000001", "0.1"), "0.000000001");
  assert.equal(product("9007199254740993", "3"), "27021597764222979");
  assert.deepEqual([product("1e3", "1"), product("1", undefined)], [null, null]);
  assert.deepEqual([profitOf("1234.567"), profitOf("-0.00012345")], [["+1,234.57", "buy"], ["-0.000123", "sell"]]);
  assert.deepEqual([profitOf("-0.001", 50), profitOf("0")], [["0.00", ""], ["0.00", ""]]);
});

test("a profit has no zeros beyond its cents", () => assert.equal(profitOf("0.10")[0], "+0.10"));

test("a number is read as people type it, and has two readings if it is ambiguous", () => {
  for (const [typed, step, readings] of [
    ["1,000.00", "0.01", ["1000.00"]],
    ["1.000,50", "0.01", ["1000.50"]],
    ["1\u202f000,5", "0.01", ["1000.5"]],
    ["1'000", "0.01", ["1000"]],
    ["1,000,000", "0.001", ["1000000"]],
    ["99,50", "0.01", ["99.50"]],
    ["0,125", "0.001", ["0.125"]],
    [".5", "0.1", ["0.5"]],
    ["5.", "1", ["5"]],
    ["１２．５", "0.1", ["12.5"]],
    ["1,000", "1", ["1000"]],
    ["1.250", "0.001", ["1.250"]],
    ["1,000", "0.001", ["1000", "1"]],
    ["99,500", "0.01", ["99500", "99.5"]],
    ["10.000", "1", ["10000", "10"]],
    ["1,250", undefined, ["1250", "1.25"]],
    ...["", ".", "1,00,0", "1.2.3", "10 5", "1,5.00", "-1", "1e3", "10²", "5 USD"].map((text) => [text, "1", []]),
  ]) {
    assert.deepEqual(readingsOf(typed, step), readings, typed);
  }
});

test("a share of the balance is whole lots, and leaves enough for the fee", () => {
  assert.equal(shareOf("100000.00", 100, "1", "100.00", 300), "999");
  assert.equal(shareOf("0.12345678", 50, "0.001"), "0.061");
  assert.deepEqual([shareOf("1", 25, "1", null), shareOf("1", 25, "1", "0")], [null, null]);
});

/** Fill in a form and send it; returns where it tells the answer. */
function submit(id, values = {}) {
  const form = byId(id);
  for (const [name, value] of Object.entries(values)) form.elements[name].value = value;
  form.onsubmit({ preventDefault() {} });
  return form.elements.answer;
}

const tellTime = () => answer("time", { serverTime: 1 });
const signer = await Signer.create("key", "secret");
const ACME = { symbol: "ACME", base: "ACME", quote: "USD", tick: "0.01", lot: "1", phase: "continuous" };
const PLACED = { orderId: 3, side: "BUY", type: "LIMIT", status: "NEW", origQty: "5", executedQty: "0" };
byId("order-form").elements.type.value = "LIMIT";
byId("order-form").elements.side.value = "BUY";
// A trader without polls and sockets.
const trader = Object.assign(Object.create(Trader.prototype), { signer, news: new News(signer) });
new Ticket(trader).show(ACME);

test("a second click while an order is in flight is not another order", async () => {
  const told = submit("order-form", { quantity: "5", price: "99.00" });
  submit("order-form");
  await tellTime();
  assert.equal(await answer("order", { code: -1021 }, 400), 1);
  assert.match(told.textContent, /may have been placed/);
  submit("order-form");
  await tellTime();
  assert.equal(await answer("order", PLACED), 1);
  assert.match(told.textContent, /^Order 3/);
});

test("an order is repeated with the same bytes until its outcome is known", async (context) => {
  const pass = clockOf(context);
  const busy = [[{ code: -1007 }, 408], [{ code: -1007 }, 503], [null, 502], [{ code: -1003 }, 429]];
  for (const [last, status, words] of [
    [PLACED, 200, /^Order 3/],
    [{ code: -1013, msg: "Filter failure", detail: "too low" }, 400, /^Buy ACME – Not placed: too low.$/],
    [{ code: -1021 }, 400, /may have been placed/],
    [{ code: -2015 }, 401, /may have been placed/],
  ]) {
    const told = submit("order-form");
    await tellTime();
    const [[first]] = requests;
    for (const failure of busy) {
      await answer("order", ...failure);
      assert.match(told.textContent, /Asking again/);
      pass(1);
      await turns();
      assert.deepEqual(requests.map(([path]) => path), [first]);
    }
    await answer("order", last, status);
    assert.match(told.textContent, words);
  }
});

test("two equal clicks have different bytes, also while the clock stands", async (context) => {
  const paths = new Set();
  for (const drawn of [0.25, 0.250001]) {
    context.mock.method(Math, "random", () => drawn, { times: 1 });
    signer.change("POST", "/sapi/v1/asset/transfer", { amount: "1" });
    await tellTime();
    paths.add(requests[0][0]);
    await answer("sapi", {});
  }
  assert.equal(paths.size, 2);
});

test("a refusal is not an unknown outcome, and tells its end", async () => {
  for (const status of [418, 429]) {
    const told = submit("order-form");
    await tellTime();
    await answer("order", { code: -1003, msg: "Too many.", data: { serverTime: 1000, retryAfter: 61_000 } }, status);
    assert.match(told.textContent, /Not placed: Too many; refused until .*\d\d:\d\d:\d\d\. If .* may have taken effect/);
    assert.equal(requests.length, 0);
  }
});

test("a panel is old while one of its reads fails or is late", async (context) => {
  const pass = clockOf(context);
  const [one, other] = [new Source("a", "b"), new Source("b")];
  const old = () => ["a", "b"].filter((id) => byId(id).dataset.old);
  let end;
  new Poll(() => new Promise((resolve) => (end = resolve)), 1000, one);
  pass(4);
  assert.deepEqual(old(), []);
  pass(2);
  assert.deepEqual(old(), ["a", "b"]);
  other.fail({ message: "banned" });
  end();
  await turns();
  assert.deepEqual(old(), ["b"]);
  other.succeed();
  assert.deepEqual(old(), []);
});

test("an event that comes during a read is not lost", async (context) => {
  clockOf(context);
  let shown;
  const lists = new Lists(signer, trader.news, {}, (_balances, orders) => (shown = orders.map(({ orderId }) => orderId)));
  const terms = { e: "executionReport", S: "BUY", o: "LIMIT", f: "GTC", p: "9", P: "0", q: "1", z: "0", l: "0", O: 1 };
  lists.begin(ACME);
  lists.read();
  await tellTime();
  for (const [s, i, X] of [["ACME", 1, "CANCELED"], ["ACME", 2, "NEW"], ["OTHER", 3, "NEW"]]) lists.take({ ...terms, s, i, X }, SPOT);
  lists.take({ ...terms, s: "ACME", i: 4, X: "NEW" }, FUTURES);
  await answer("account", { balances: [], canTrade: true });
  await answer("openOrders", [{ orderId: 1 }]);
  assert.deepEqual(shown, [2]);
});

test("a deposit keeps its number until it has an answer of its own, also in a new page", async (context) => {
  clockOf(context);
  const [limit, refusal] = [429, 400].map((status) => new RequestError({ msg: "refused" }, status));
  const outcomes = [null, limit, { text: "done" }, refusal, { text: "done" }];
  const numbers = [];
  const gateway = {
    key: "key",
    read: async () => ({ nextDeposit: numbers.length + 1, accounts: [], assets: [], actions: [] }),
    async change(_method, _path, { number }) {
      const outcome = outcomes[numbers.push(Number(number)) - 1];
      if (outcome instanceof Error) throw outcome;
      return outcome;
    },
  };
  for (const _ of outcomes) {
    await new Operator(gateway, { soon() {} }).moveFunds("deposit", { account: "7", amount: "5" }).catch(() => {});
  }
  assert.deepEqual(numbers, [1, 1, 1, 4, 5]);
});

test("the page begins whatever its address names, and tells what is wrong with a key", async (context) => {
  clockOf(context);
  location.hash = "#%";
  await import(`${PAGE}/main.js`);
  const markets = [ACME, { ...ACME, symbol: "BTCUSD" }];
  await answer("markets", { hasRanking: false, time: Date.now(), markets, contracts: [] });
  assert.match(document.title, /^ACME/);
  assert.equal(byId("to-ranking").hidden, true);
  for (const [code, advice] of [[-1022, /secret does not belong/], [-2015, /another directory/]]) {
    const told = submit("key-form", { key: "key", secret: "secret" });
    await tellTime();
    await answer("whoami", { code, msg: "Invalid" }, 401);
    assert.match(told.textContent, advice);
  }
});

test("a price is taken only by a click, and not into another market", async (context) => {
  clockOf(context);
  submit("key-form");
  await tellTime();
  await answer("whoami", { role: "trader", account: 7, name: "" });
  const { price } = byId("order-form").elements;
  price.value = "1.00";
  byId("bids").onpointerdown({ target: { closest: () => ({ dataset: { price: "99.00" } }) } });
  assert.equal(price.value, "1.00", "a finger may only scroll the page");
  byId("bids").onclick();
  assert.equal(price.value, "99.00");
  byId("symbol").value = "BTCUSD";
  byId("symbol").onchange();
  assert.equal(price.value, "");
});

test("a page in the background is not told the nodes", () => {
  const open = () => sockets.filter(({ address, onmessage }) => address.endsWith("/cluster") && onmessage).length;
  for (const isHidden of [true, false]) {
    document.hidden = isHidden;
    document.onvisibilitychange();
    assert.equal(open(), isHidden ? 0 : 1);
  }
});

test("the cluster shows a node that is gone, and who has led", () => {
  const nodes = [{ id: "a", role: "no answer" }, { id: "b", role: "leader", term: 3, lag: 0, stateHash: "0123456789" }];
  const leaders = [{ id: "a", term: 2, since: 0 }, { id: "", since: 1000 }, { id: "b", term: 3, since: 2000 }];
  sockets.findLast(({ address }) => address.endsWith("/cluster")).hear({ nodes, leaders, mayFail: 0, agree: true });
  assert.match(byId("nodes").textContent, /a does not answer +b leader 3 0 entries +✓ 01234567$/);
  assert.match(byId("leaders").textContent, /^a since .+ no leader since .+ b since /);
  assert.equal(byId("health").textContent, "No node may fail.");
});

test("a time has its date unless it is on the market's day", async () => {
  const { setMarketTime, timeOf } = await import(`${PAGE}/dom.js`);
  const noon = new Date(2020, 0, 7, 12).getTime();
  const hasDate = (ms) => timeOf(ms).includes(",");
  setMarketTime(noon);
  assert.deepEqual([noon - 3_600_000, noon - 86_400_000, Date.now()].map(hasDate), [false, true, true]);
  setMarketTime(Date.now());
});

test("rates compare the readings of one leader", async () => {
  const { showRates } = await import(`${process.env.PAGE}/rates.js`);
  showRates({ time: 1000, term: 1, orders: 10, trades: 1, rejects: {} });
  showRates({ time: 3000, term: 1, orders: 30, trades: 2, rejects: { TOO_FAST: 4 } });
  assert.equal(byId("rates").textContent, "Orders 10 30 Trades 0.5 2 Rejects 2 4 TOO_FAST 2 4");
  showRates({ time: 4000, term: 2, orders: 30, trades: 2, rejects: {} });
  assert.equal(byId("rates").textContent, "Orders – 30 Trades – 2 Rejects – 0");
});
