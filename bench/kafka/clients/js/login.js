// Logs in with kafkajs, and writes a message. What to log in with stands in the document on stdin.
const fs = require('fs');
const { Kafka, Partitioners, logLevel } = require('kafkajs');

async function main() {
  const asked = JSON.parse(fs.readFileSync(0, 'utf8'));
  const kafka = new Kafka({
    brokers: asked.brokers,
    logLevel: logLevel.NOTHING,
    ssl: { ca: [fs.readFileSync(asked.authority)] },
    sasl: asked.mechanism === 'oauthbearer'
      ? { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: asked.password }) }
      : { mechanism: asked.mechanism, username: asked.username, password: asked.password },
    retry: { retries: 1 },
  });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({ topic: asked.topic, messages: [{ value: asked.mechanism }] });
  await producer.disconnect();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
