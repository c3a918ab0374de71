// A BullMQ worker or producer for ../../failover.py.
const { appendFileSync } = require("node:fs");
const { setTimeout } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const connection = { url: process.env.REDIS_URL };
const record = (number) => appendFileSync(process.env.JOBS, `${number}\n`);

async function produce() {
  const queue = new Queue("jobs", { connection });
  for (let number = 0; ; number++) {
    await queue.add("record", { number });
    record(number);
    await setTimeout(100);
  }
}

// Short locks return a job whose delivery was cut off within seconds.
const recovery = { lockDuration: 10000, stalledInterval: 2000, maxStalledCount: 10 };
if (process.argv[2] === "work") new Worker("jobs", async (job) => record(job.data.number), { connection, ...recovery });
else produce();
