"$VALKEY" --bind 127.0.0.1 --save '' > valkey.log &
eventually redis-cli set greeting hello

# The application. Its worker is slower than its producer, and is killed in the middle of a job.
cat > work.js <<'END'
const { appendFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const work = (job) => appendFileSync("done", `${job.data.number}\n`);
END
cp work.js old.js
cat >> old.js <<'END'
const { Queue, Worker } = require("bullmq");
const connection = { host: "127.0.0.1", port: 6379 };
const queue = new Queue("mail", { connection });
new Worker("mail", (job) => sleep(100).then(() => work(job)), { connection, lockDuration: 2000, stalledInterval: 1000 });
(async () => {
  for (let number = 0; ; number++) {
    await queue.add("send", { number }, [{}, { priority: 3 }, { delay: 2000 }][number % 3]);
    appendFileSync("acknowledged", `${number}\n`);
    await sleep(20);
  }
})();
END
node old.js &
application=$!

@page servers/kv/docs/import.md
@run cluster create
eventually test -s done
@run --check
mkfifo keyboard
exec 3<> keyboard
@replace --follow => --follow < keyboard 2> import.log &
@run --follow
import=$!
eventually grep 'following the source' import.log
kill -KILL $application
echo cut >&3
wait $import
redis-cli shutdown nosave

is_done() { [ -z "$(comm -23 <(sort -u acknowledged) <(sort -u done))" ]; }
if is_done; then exit 1; fi
@replace maxStalledCount: 100 => stalledInterval: 1000
@save work.js new Cluster
node work.js &
eventually is_done
prints hello redis-cli -c -p 7101 get greeting
