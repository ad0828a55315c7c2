// Buys a sword for account 2 exactly once, and follows that account's fills until Ctrl-C.
// usage: node buy.cjs ADDRESSES ORDER_ID CREATED_MS; see docs/guides/marketplace.md.
const { createHash } = require("node:crypto");
const path = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");
const grpc = require("@grpc/grpc-js");
const protoLoader = require("@grpc/proto-loader");

const ACCOUNT = 2;
const CALL_MS = 5000;
const GIVE_UP_MS = 30000;
const PAUSE_MS = 100;
// The pings end the stream from a frozen node.
const OPTIONS = {
  "grpc.keepalive_time_ms": 10000,
  "grpc.keepalive_timeout_ms": 5000,
  "grpc.max_reconnect_backoff_ms": 1000,
};
// grpc-js reports a connection that breaks during a call as CANCELLED or INTERNAL too.
const TEMPORARY = ["UNAVAILABLE", "UNKNOWN", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED", "CANCELLED", "INTERNAL"];

// A session id has 64 bits, which a JavaScript number would round.
const definitions = protoLoader.loadSync("matchengine/v1/exchange.proto", {
  includeDirs: [path.join(__dirname, "../../proto")],
  longs: String,
  enums: String,
  defaults: true,
});
const { Sessions, OrderEntry, Feeds } = grpc.loadPackageDefinition(definitions).matchengine.v1;

const [addresses, orderId, createdMs] = process.argv.slice(2);
const nodes = addresses.split(",").map((address) => {
  const connect = (Service) => new Service(address, grpc.credentials.createInsecure(), OPTIONS);
  return { sessions: connect(Sessions), orders: connect(OrderEntry), feeds: connect(Feeds) };
});
let leader = 0;

function throwUnlessTemporary(error) {
  if (!TEMPORARY.includes(grpc.status[error.code])) throw error;
}

// Sends the same request to one node after another, until the leader responds.
async function call(service, method, request) {
  const giveUpAt = Date.now() + GIVE_UP_MS;
  for (let turn = leader; ; turn = (turn + 1) % nodes.length) {
    try {
      const response = await new Promise((resolve, reject) => {
        const done = (error, value) => (error ? reject(error) : resolve(value));
        nodes[turn][service][method](request, { deadline: Date.now() + CALL_MS }, done);
      });
      leader = turn;
      return response;
    } catch (error) {
      throwUnlessTemporary(error);
      if (Date.now() > giveUpAt) throw error;
      await sleep(PAUSE_MS);
    }
  }
}

// Returns the order's reports. If it throws, call it again with the same arguments, from any process.
async function placeOnce(newOrder, createdMs) {
  const key = {
    name: createHash("sha256").update(newOrder.textId).digest().subarray(0, 16),
    madeTime: String(BigInt(createdMs) * 1000000n),
  };
  const commands = [{ account: ACCOUNT, newOrder }];
  const { sessionId, status, detail } = await call("sessions", "open", { clientName: "shop" });
  if (status !== "SESSION_STATUS_OK") throw new Error(`${status}: ${detail}`);
  const response = await call("orders", "submit", { sessionId, sequence: 1, key, commands });
  await call("sessions", "close", { sessionId });
  if (response.status !== "SESSION_STATUS_OK") throw new Error(response.status);
  return response.reports;
}

// Any node continues after the sequence of the last report.
async function followFills(after) {
  for (let turn = 0; ; turn = (turn + 1) % nodes.length) {
    try {
      for await (const response of nodes[turn].feeds.reports({ account: ACCOUNT, after })) {
        if (response.gap) {
          console.error(`node ${turn} lacks the reports after ${after}`);
          break;
        }
        // A backend stores the fills and the sequence in one transaction here.
        for (const report of response.reports) {
          if (report.execType === "F") console.log("fill", report.textId, report.lastQty, report.lastPx);
          after = report.sequence;
        }
      }
    } catch (error) {
      throwUnlessTemporary(error);
    }
    await sleep(PAUSE_MS);
  }
}

async function buy() {
  const terms = { side: "SIDE_BUY", ordType: "ORD_TYPE_LIMIT", timeInForce: "TIME_IN_FORCE_GTC" };
  const order = { textId: orderId, symbol: "SWORD", quantity: "1", price: "30.00", ...terms };
  const [first] = await placeOnce(order, createdMs);
  console.log(first.reason ? `rejected ${first.reason}` : `order ${first.orderId}`);
}

Promise.all([followFills("0"), buy()]).catch((error) => {
  console.error(error.message);
  process.exit(1);
});
