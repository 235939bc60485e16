// A producer, or with the argument `worker` a worker. The files are those of jobs.py.
const assert = require("node:assert");
const { appendFileSync, existsSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
const { Cluster } = require("ioredis");

const sentinels = process.env.SENTINELS.split(" ").map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const report = (error) => console.error(error.message);
// With shards, the hash tag keeps all keys of a queue in one slot.
const server =
  process.env.NAME === "bullmq-shards"
    ? { connection: new Cluster(sentinels).on("error", report), prefix: "{bull}" }
    : { connection: { sentinels, name: "mymaster" } };

async function work(job) {
  if (job.name === "total") {
    return Object.values(await job.getChildrenValues()).reduce((sum, part) => sum + part, job.data.number);
  }
  appendFileSync("done", `${job.data.number}\n`);
}

async function produce() {
  const [queue, events, flows] = [
    new Queue("jobs", server),
    new QueueEvents("jobs", { ...server, lastEventId: "0" }),
    new FlowProducer(server),
  ].map((client) => client.on("error", report));
  const total = (number, more) => ({ name: "total", queueName: "jobs", data: { number }, ...more });
  const flow = await flows.add(total(1, { children: [total(2), total(3)] }));
  assert.equal(await flow.job.waitUntilFinished(events, 60_000), 6);
  const options = [{}, { removeOnComplete: 10 }, { priority: 3 }, { delay: 100 }];
  for (let number = 0; !existsSync("stop"); number++) {
    const added = queue.add("work", { number }, options[number % options.length]);
    await added.then(() => appendFileSync("acknowledged", `${number}\n`), report);
    await sleep(1000 / process.env.RATE);
  }
  process.exit();
}

if (process.argv[2] === "worker") {
  const soon = { lockDuration: 2000, stalledInterval: 1000, runRetryDelay: 500, drainDelay: 1 };
  new Worker("jobs", work, { ...server, concurrency: 4, maxStalledCount: 100, ...soon }).on("error", report);
} else {
  produce();
}
