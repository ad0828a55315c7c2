// The guide's teller with stock grpc-js. It deposits cents, and prints each balance, until the file "closed" exists.
//
// Usage: node teller.cjs ADDRESS,... [CERTIFICATE_DIRECTORY]
const { randomUUID } = require("node:crypto");
const { existsSync, readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const grpc = require("@grpc/grpc-js");
const { loadSync } = require("@grpc/proto-loader");

const TEMPORARY = ["UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "RESOURCE_EXHAUSTED"];
const OPTIONS = {
  "grpc.service_config": JSON.stringify({ loadBalancingConfig: [{ round_robin: {} }] }),
  "grpc.keepalive_time_ms": 10000,
  "grpc.keepalive_timeout_ms": 5000,
  "grpc.max_reconnect_backoff_ms": 1000,
};

function connect(addresses, certificates) {
  const { Bank } = grpc.loadPackageDefinition(loadSync("bank.proto", { longs: String })).bank;
  if (!certificates) return new Bank(`ipv4:${addresses}`, grpc.credentials.createInsecure(), OPTIONS);
  const files = ["ca.crt", "tls.key", "tls.crt"].map((name) => readFileSync(`${certificates}/${name}`));
  const options = { ...OPTIONS, "grpc.ssl_target_name_override": "nodes.matchengine" };
  return new Bank(`ipv4:${addresses}`, grpc.credentials.createSsl(...files), options);
}

async function call(method, request) {
  const giveUp = Date.now() + 50000;
  for (;;) {
    try {
      return await method(request, new grpc.Metadata({ waitForReady: true }), { deadline: Date.now() + 5000 });
    } catch (error) {
      if (!TEMPORARY.includes(grpc.status[error.code]) || Date.now() > giveUp) throw error;
      await sleep(100);
    }
  }
}

async function main() {
  const bank = connect(...process.argv.slice(2));
  const deposit = promisify(bank.deposit.bind(bank));
  while (!existsSync("closed")) {
    const balance = await call(deposit, { requestId: randomUUID(), account: "alice", cents: 1 });
    console.log(balance.cents);
    await sleep(50);
  }
  // A connection to a silent node would keep the process alive.
  process.stdout.write("", () => process.exit());
}

main();
