// The load of `bench/run.py redis-scripts`: PORT JOBS CLIENTS. Each client adds its share of the jobs to one queue, and has a worker.
const { Queue, Worker } = require("bullmq");

const [port, jobs, clients] = process.argv.slice(2).map(Number);
const options = { connection: { host: "127.0.0.1", port } };
const name = `load-${process.pid}`;
let added = 0;
let completed = 0;

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function client() {
  const queue = new Queue(name, options);
  new Worker(name, async (job) => job.data.number, options).on("error", fail).on("completed", async () => {
    if (++completed < jobs) return;
    console.log(await queue.getCompletedCount());
    process.exit(0);
  });
  while (added < jobs) await queue.add("job", { number: added++ });
}

Promise.all(Array.from({ length: clients }, client)).catch(fail);
