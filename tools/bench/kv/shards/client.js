// Sends each input line through a cluster client, and prints the reply:
// node client.js ioredis|redis PORT
const readline = require("node:readline");

async function connect(library, port) {
  if (library === "ioredis") {
    const { Cluster } = require("ioredis");
    return new Cluster([{ host: "127.0.0.1", port }]);
  }
  const client = require("redis").createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${port}` }] });
  await client.connect();
  return client;
}

async function main() {
  const client = await connect(process.argv[2], Number(process.argv[3]));
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [key, value] = line.split(" ");
    console.log(await (value ? client.set(key, value) : client.get(key)).catch(String));
  }
  process.exit();
}

main();
