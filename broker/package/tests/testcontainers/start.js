// `start.js IMAGE` starts a container, prints its bootstrap address and waits.
const { KafkaContainer } = require("@testcontainers/kafka");

new KafkaContainer(process.argv[2]).start().then((kafka) => {
  console.log(`bootstrap ${kafka.getHost()}:${kafka.getMappedPort(9093)}`);
});
setInterval(() => {}, 60_000);
