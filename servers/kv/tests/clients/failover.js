// The Sentinel clients of ioredis and node-redis, in the rounds of failover.py: node failover.js ADDRESS...
const assert = require("node:assert");
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");
const { createSentinel } = require("redis");

// As with Redis, a Sentinel client sees errors until the failover is done.
async function again(call) {
  for (let attempt = 0; attempt < 1200; attempt++) {
    try {
      return await call();
    } catch {
      await sleep(100);
    }
  }
  return call();
}

async function main() {
  const sentinels = process.argv.slice(2).map((address) => {
    const [host, port] = address.split(":");
    return { host, port: Number(port) };
  });
  const clients = {
    ioredis: new Redis({ sentinels, name: "mymaster" }),
    "node-redis": createSentinel({ sentinelRootNodes: sentinels, name: "mymaster" }),
  };
  Object.values(clients).forEach((client) => client.on("error", () => {}));
  await clients["node-redis"].connect();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    for (const [key, client] of Object.entries(clients)) {
      assert.equal((await again(() => client.get(key))) ?? "0", line);
      await again(() => client.set(key, String(Number(line) + 1)));
    }
    console.log(line);
  }
  process.exit();
}

main();
