// An idempotent KafkaJS producer. Writes each number of its input to the topic in its argument, and reports the outcome as
// ../flow.py describes. KafkaJS keeps the order only if each send waits for the one before, so the numbers that arrive in
// the meantime form the next batch.

const { once } = require('node:events');
const readline = require('node:readline');
const { Kafka } = require('kafkajs');

// KafkaJS logs to the standard output, which is for the reports.
console.info = console.log = console.error;

async function main(topic) {
    const producer = new Kafka({ brokers: process.env.SERVERS.split(',') }).producer({ idempotent: true });
    await producer.connect();
    const waiting = [];
    const input = readline.createInterface({ input: process.stdin });
    input.on('line', (number) => waiting.push(number)).on('close', () => process.exit());
    for (;;) {
        if (waiting.length === 0) await once(input, 'line');
        const numbers = waiting.splice(0);
        const report = await producer.send({ topic, messages: numbers.map((value) => ({ value })) }).then(
            () => (number) => `sent ${number}\n`,
            (error) => (number) => `failed ${number} ${error}\n`,
        );
        process.stdout.write(numbers.map(report).join(''));
    }
}

void main(process.argv[2]);
