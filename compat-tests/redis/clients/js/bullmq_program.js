// BullMQ with its queue at HOST PORT: priorities, a delay, a job that is tried again, one that fails, a flow, and the events of all.
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");

const SECONDS = 60;
const options = { connection: { host: process.argv[2], port: Number(process.argv[3]), db: 19 } };

async function work(job) {
  await job.updateProgress(50);
  if (job.name === "bad" || (job.name === "again" && job.attemptsMade === 0)) throw new Error("it cannot be done");
  return job.name === "parent" ? Object.values(await job.getChildrenValues()).sort() : job.name;
}

async function main() {
  const queue = new Queue("jobs", options);
  const events = new QueueEvents("jobs", { ...options, lastEventId: "0" });
  const flows = new FlowProducer(options);
  const ended = (job) => job.waitUntilFinished(events, SECONDS * 1000).catch((error) => error.message);
  const jobs = await queue.addBulk([
    { name: "low", opts: { priority: 9 } },
    { name: "high", opts: { priority: 1 } },
    { name: "again", opts: { attempts: 2, backoff: 20 } },
    { name: "bad" },
  ]);
  console.log(JSON.stringify(await queue.getJobCounts("waiting", "prioritized")));
  const worker = new Worker("jobs", work, { ...options, concurrency: 3 });
  console.log(JSON.stringify(await Promise.all(jobs.map(ended))));
  console.log(await ended(await queue.add("later", { a: 1 }, { delay: 100 })));
  const children = ["a", "b"].map((name) => ({ name, queueName: "jobs" }));
  console.log(await ended((await flows.add({ name: "parent", queueName: "jobs", children })).job));
  console.log(JSON.stringify(await queue.getJobCounts("completed", "failed", "active")));
  await worker.close();
  await queue.obliterate();
  console.log(JSON.stringify(await queue.getJobCounts("completed", "failed")));
  await Promise.all([queue, events, flows].map((it) => it.close()));
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
