// The npm package "binance" starts, reads the market, follows its streams, and trades by REST and by WebSocket.
// Arguments: the gateway's URL, a key, its secret.
//
// Its getServerTime(), its synchronization of time and its older methods subscribeSpot…() ignore the addresses that
// are set here, so they are not used.

const assert = require("node:assert/strict");
const { setTimeout: sleep } = require("node:timers/promises");
const { MainClient, WebsocketAPIClient, WebsocketClient } = require("binance");

const [baseUrl, api_key, api_secret] = process.argv.slice(2);
const restOptions = { baseUrl, api_key, api_secret, disableTimeSync: true };
const socketOptions = { wsUrl: baseUrl.replace("http", "ws"), api_key, api_secret, restOptions };
const rest = new MainClient(restOptions);
const symbol = "BTCUSDT";
const quantity = 0.001;

async function until(find) {
  let found;
  while (!(found = find())) await sleep(50);
  return found;
}

async function start() {
  assert.equal((await rest.getSystemStatus()).status, 0);
  assert.equal((await rest.getApiKeyPermissions()).enableSpotAndMarginTrading, true);
  assert.equal((await rest.getApiTradingStatus()).data.isLocked, false);
  assert.equal((await rest.getAccountStatus()).data, "Normal");
  assert.equal((await rest.getAccountInfo()).vipLevel, 0);
  assert.equal((await rest.getBNBBurn()).spotBNBBurn, false);
  assert.equal(Number((await rest.getTradeFee({ symbol }))[0].takerCommission), 0.001);
  assert.equal(Number((await rest.getBalances()).find((row) => row.coin === "BTC").free), 1);
  assert.equal(Number((await rest.getUserAsset({ asset: "BTC", needBtcValuation: true }))[0].btcValuation), 1);
  assert.equal((await rest.getExchangeInfo({ symbols: [symbol] })).symbols[0].status, "TRADING");
}

async function followStreams() {
  const names = "trade aggTrade kline_1m depth@100ms depth5 bookTicker ticker ticker_1h avgPrice".split(" ");
  const silent = new Set([...names.map((name) => `btcusdt@${name}`), "!miniTicker@arr", "!ticker_4h@arr"]);
  const socket = new WebsocketClient(socketOptions);
  socket.on("open", ({ ws }) => ws.on("message", (text) => silent.delete(JSON.parse(text).stream)));
  const kinds = new Set();
  socket.on("message", (events) => [events].flat().forEach((event) => kinds.add(event.e)));
  await socket.subscribe([...silent], "main");
  await until(() => silent.size === 0);
  for (const kind of ["trade", "kline", "depthUpdate", "1hTicker", "4hTicker", "avgPrice", "24hrMiniTicker"]) {
    assert.ok(kinds.has(kind), kind);
  }
}

async function readMarket() {
  assert.ok((await rest.getOrderBook({ symbol, limit: 5 })).asks.length);
  assert.ok((await rest.getKlines({ symbol, interval: "1m" })).length);
  assert.ok((await rest.getAggregateTrades({ symbol })).length);
  assert.ok((await rest.get24hrChangeStatistics({ symbol })).count);
  assert.ok((await rest.getRollingWindowTicker({ symbols: [symbol], windowSize: "2h" }))[0].count);
  assert.equal((await rest.getTradingDayTicker({ symbols: [symbol], timeZone: "-1:00" }))[0].symbol, symbol);
  return Number((await rest.getAvgPrice({ symbol })).price);
}

async function trade(price) {
  const socket = new WebsocketAPIClient(socketOptions);
  const signed = () => ({ symbol, timestamp: Date.now() });
  const events = [];
  socket.getWSClient().on("message", (event) => events.push(event));
  await socket.subscribeUserDataStream("mainWSAPI");
  const reported = (orderId, status) => until(() => events.find((event) => event.i === orderId && event.X === status));
  const [low, high] = [0.9, 1.1].map((factor) => (price * factor).toFixed(2));

  const bid = { symbol, side: "BUY", type: "LIMIT", timeInForce: "GTC", quantity, price: low };
  const { orderId } = await rest.submitNewOrder({ ...bid });
  const replaced = await rest.replaceOrder({ ...bid, cancelReplaceMode: "STOP_ON_FAILURE", cancelOrderId: orderId });
  await reported(orderId, "CANCELED");
  await socket.cancelSpotOrder({ ...signed(), orderId: replaced.newOrderResponse.orderId });

  const bought = (await socket.submitNewSpotOrder({ ...signed(), side: "BUY", type: "MARKET", quantity })).result;
  assert.equal(Number((await reported(bought.orderId, "FILLED")).z), quantity);
  assert.equal((await rest.getAccountTradeList({ symbol })).length, bought.fills.length);
  await until(() => events.find((event) => event.e === "outboundAccountPosition"));

  const legs = { aboveType: "LIMIT_MAKER", abovePrice: high, belowType: "STOP_LOSS", belowStopPrice: low };
  await rest.submitNewOrderList({ symbol, side: "SELL", quantity, ...legs });
  assert.equal((await socket.getSpotOpenOrders(signed())).result.length, 2);
  await rest.cancelAllSymbolOrders({ symbol });
  await until(() => events.find((event) => event.e === "listStatus" && event.L === "ALL_DONE"));
  assert.deepEqual(await rest.getOpenOrders(), []);
  assert.ok((await socket.getSpotTicker({ symbol, windowSize: "5m" })).result.count);
}

async function main() {
  await start();
  await followStreams();
  await trade(await readMarket());
}

// The library's sockets would keep the process alive.
main().then(
  () => process.exit(0),
  (error) => {
    console.error(error);
    process.exit(1);
  },
);
