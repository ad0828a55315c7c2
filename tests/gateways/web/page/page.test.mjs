// The modules of the page, without a browser.  Run by test_page_modules.py.

import assert from "node:assert/strict";
import { test } from "node:test";

import { answer, byId, form, requests, sockets, turns } from "./browser.mjs";

const PAGE = process.env.PAGE;
const { Market } = await import(`${PAGE}/market.js`);
const { Signer, cluster } = await import(`${PAGE}/api.js`);
const { Account } = await import(`${PAGE}/account.js`);

const trade = (id, price) => ({ id, price, qty: "1", time: 0, isBuyerMaker: true });
const depth = (lastUpdateId, bid) => ({ lastUpdateId, bids: [[bid, "2"]], asks: [] });

/** Show a market, and tell that its streams have begun. */
async function show(market, symbol) {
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
  assert.deepEqual(shown, ["", "", "", ""]);
  await answerAll("60000");
  assert.match(byId("bids").textContent, /^60000 2/);
});

test("the trades are those of the latest event, the newest first", async () => {
  const socket = await show(market, "ACME");
  socket.hear({ data: { e: "lastTrades", trades: [trade(1, "98.00"), trade(2, "97.00")] } });
  await answerAll("99.00");
  assert.equal(byId("last").textContent, "97.00");
  assert.equal(byId("trades").rows.length, 2);
});

test("the book is that of the latest event, however many levels have gone", async () => {
  const socket = await show(market, "ACME");
  await answerAll("99.00");
  socket.hear({ data: { lastUpdateId: 9, bids: [["5.00", "1"]], asks: [["6.00", "1"]] } });
  await turns();
  assert.match(byId("bids").textContent, /^5.00 1/);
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

const account = new Account(market);

test("a key that is refused is told with what is wrong", async () => {
  for (const [code, advice] of [[-1022, /secret does not belong/], [-2015, /directory in which the gateway/]]) {
    account.use("key", "secret");
    await answer("time", { serverTime: 1 });
    await answer("account", { code, msg: "Invalid" }, 401);
    assert.match(byId("answer").textContent, advice);
  }
});

test("the events of an account are asked for signs of life", async (context) => {
  const pass = clockOf(context);
  account.use("key", "secret");
  await answer("time", { serverTime: 1 });
  await answer("account", {});
  const events = sockets.at(-1);
  events.onopen();
  await answer("time", { serverTime: 1 });
  pass(7);
  assert.deepEqual(events.sent.map(({ method }) => method).slice(0, 2), ["userDataStream.subscribe.signature", "ping"]);
  events.hear({ id: "ping", result: {} });
  pass(14);
  assert.equal(sockets.at(-1), events);
  pass(3);
  assert.notEqual(sockets.at(-1), events);
  account.events.end();
  requests.length = 0;
});

test("a second click while an order is in flight is not another order", async () => {
  const { side, type, quantity, price } = form.elements;
  [side.value, type.value, quantity.value, price.value] = ["BUY", "LIMIT", "5", "99.00"];
  const click = () => form.onsubmit({ preventDefault() {} });
  click();
  click();
  await answer("time", { serverTime: 1 });
  assert.equal(await answer("order", { code: -1007, msg: "Timeout" }, 503), 1);
  assert.match(byId("answer").textContent, /may have been placed/);
  click();
  await answer("time", { serverTime: 1 });
  assert.equal(await answer("order", { orderId: 3, executedQty: "0" }), 1);
  assert.match(byId("answer").textContent, /^Order 3/);
  // Its reads would come in the middle of the next test.
  clearTimeout(account.timer);
  account.forget();
  requests.length = 0;
});

test("an order is repeated with the same bytes until its outcome is known", async (context) => {
  const pass = clockOf(context);
  cluster.executesOnce = true;
  account.signer = await Signer.create("key", "secret");
  account.readSoon = () => {};
  const busy = [[{ code: -1007 }, 503], [null, 502], [{ code: -1003 }, 429]];
  for (const [last, status, told] of [
    [{ orderId: 4, executedQty: "0" }, 200, /^Order 4/],
    [{ code: -1013, msg: "Filter failure", detail: "too low" }, 400, /^too low \(-1013: Filter failure\)$/],
    [{ code: -1021 }, 400, /may have been placed/],
    [{ code: -2015 }, 401, /may have been placed/],
  ]) {
    form.onsubmit({ preventDefault() {} });
    await answer("time", { serverTime: 1 });
    const [[first]] = requests;
    for (const failure of busy) {
      await answer("order", ...failure);
      assert.match(byId("answer").textContent, /Asking again/);
      pass(1);
      await turns();
      assert.deepEqual(requests.map(([path]) => path), [first]);
    }
    await answer("order", last, status);
    assert.match(byId("answer").textContent, told);
  }
  account.signer = null;
});

test("the page begins whatever its address names, and takes a price only by a click", async () => {
  location.hash = "#%";
  const beginning = import(`${PAGE}/main.js`);
  await answer("ticker/price", [{ symbol: "ACME" }, { symbol: "BTCUSD" }]);
  await beginning;
  assert.match(document.title, /^ACME/);
  const { price } = form.elements;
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

test("rates compare the readings of one leader", async () => {
  const { showRates } = await import(`${process.env.PAGE}/rates.js`);
  showRates({ time: 1000, term: 1, orders: 10, trades: 1, rejects: {} });
  showRates({ time: 3000, term: 1, orders: 30, trades: 2, rejects: { TOO_FAST: 4 } });
  assert.equal(byId("rates").textContent, "Orders 10 30 Trades 0.5 2 Rejects 2 4 TOO_FAST 2 4");
  showRates({ time: 4000, term: 2, orders: 30, trades: 2, rejects: {} });
  assert.equal(byId("rates").textContent, "Orders – 30 Trades – 2 Rejects – 0");
});
