// One Socket.IO server with a client, and one BullMQ worker, for each HOST:PORT.
const { once } = require("node:events");
const { createServer } = require("node:http");
const { createAdapter } = require("@socket.io/redis-adapter");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");

const urls = process.argv.slice(2).map((address) => `redis://${address}/211`);
const TIMEOUT = 60000;

async function start(url, index) {
  const [http, subscriber] = [createServer(), new Redis(url)];
  const server = new Server(http, { adapter: createAdapter(new Redis(url), subscriber, { requestsTimeout: TIMEOUT }) });
  await subscriber.ping();
  await once(http.listen(0, "127.0.0.1"), "listening");
  const client = io(`http://127.0.0.1:${http.address().port}`).on("question", (answer) => answer(index));
  await once(client, "connect");
  await new Worker("listed", async () => {}, { connection: { url } }).waitUntilReady();
  return { server, client };
}

async function main() {
  const all = await Promise.all(urls.map(start));
  console.log(`sockets ${await Promise.all(all.map(async ({ server }) => (await server.fetchSockets()).length))}`);
  const received = all.map(({ client }) => once(client, "news"));
  all[0].server.emit("news", "hello");
  console.log(`broadcast ${await Promise.all(received)}`);
  console.log(`acknowledged ${(await all[1].server.timeout(TIMEOUT).emitWithAck("question")).sort()}`);
  console.log(`workers ${(await new Queue("listed", { connection: { url: urls[0] } }).getWorkers()).length}`);
  process.exit(0);
}

main();
