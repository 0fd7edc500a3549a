// Writes keyed records with the TypeScript package or KafkaJS, reads them in a group, and prints both rates as JSON.
//
//     node package-load.mts package|kafka SERVERS TOPIC RECORDS VALUE_BYTES
//
// The clock of a reader starts with its first record, so joining does not count.

import { randomBytes } from "node:crypto";
import * as highwater from "highwater-client";
import kafkajs from "kafkajs";

// KafkaJS does not batch by itself. These fit a topic's default limit also in a single partition.
const KAFKA_CALL_BYTES = 800_000;

const [client, servers, topic] = process.argv.slice(2);
const [records, valueBytes] = process.argv.slice(5).map(Number);
const value = randomBytes(valueBytes);
const rateSince = (began: number): number => (records * 1000) / (performance.now() - began);

async function withPackage(): Promise<[number, number]> {
    await using log = await highwater.connect({ servers });
    await log.write(topic, value);
    let began = performance.now();
    for (let number = 0; number < records; number++) await log.send(topic, value, { key: `${number}` });
    await log.flush();
    const writeRate = rateSince(began);
    let read = 0;
    for await (const record of log.consume(topic, { group: topic })) {
        if (record.value && ++read === 1) began = performance.now();
        if (read > records) return [writeRate, rateSince(began)];
    }
    throw new Error("the consumer has stopped");
}

async function withKafkaJs(): Promise<[number, number]> {
    const kafka = new kafkajs.Kafka({ brokers: servers.split(","), logLevel: kafkajs.logLevel.NOTHING });
    const producer = kafka.producer({ idempotent: true, createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
    await producer.connect();
    await producer.send({ topic, messages: [{ value }] });
    let began = performance.now();
    const perCall = Math.floor(KAFKA_CALL_BYTES / (valueBytes + 20));
    for (let first = 0; first < records; first += perCall) {
        const length = Math.min(perCall, records - first);
        const messages = Array.from({ length }, (_, place) => ({ key: `${first + place}`, value }));
        await producer.send({ topic, messages });
    }
    const writeRate = rateSince(began);
    const consumer = kafka.consumer({ groupId: topic });
    await consumer.subscribe({ topic, fromBeginning: true });
    const readRate = Promise.withResolvers<number>();
    let read = 0;
    await consumer.run({
        eachMessage: async ({ message }) => {
            if (message.value && ++read === 1) began = performance.now();
            if (read > records) readRate.resolve(rateSince(began));
        },
    });
    return [writeRate, await readRate.promise];
}

const [writeRate, readRate] = await (client === "kafka" ? withKafkaJs() : withPackage());
console.log(JSON.stringify({ records, write_rate: writeRate, read_rate: readRate }));
// KafkaJS would wait five seconds for its last fetch.
process.exit();
