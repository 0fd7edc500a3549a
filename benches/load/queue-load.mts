// Puts messages into a queue with the TypeScript package or amqplib, works on them, and prints both rates as JSON.
//
//     node queue-load.mts package|amqplib SERVERS QUEUE MESSAGES CALLERS
//
// Each put waits for its confirmation, and each message is acknowledged after its handler.

import { randomBytes } from "node:crypto";
import amqplib from "amqplib";
import * as highwater from "highwater-client";

const [client, servers, queue] = process.argv.slice(2);
const [messages, callers] = process.argv.slice(5).map(Number);
const body = randomBytes(100);
const rates: Record<string, number> = {};

/** Times all steps after the first, which connects or joins. A step returns whether it was the last one. */
function clock(name: string): () => boolean {
    let [steps, began] = [0, 0];
    return () => {
        if (++steps === 1) began = performance.now();
        if (steps > messages) rates[name] = (messages * 1000) / (performance.now() - began);
        return steps > messages;
    };
}

async function putAll(put: () => Promise<unknown>): Promise<void> {
    const step = clock("put_rate");
    let left = messages + 1;
    const caller = async () => {
        for (; left-- > 0; step()) await put();
    };
    await Promise.all(Array.from({ length: callers }, caller));
}

const worked = clock("work_rate");
if (client === "package") {
    await using log = await highwater.connect({ servers });
    await putAll(() => log.put(queue, body));
    const done = new AbortController();
    await log.work(queue, () => worked() && done.abort(), { signal: done.signal });
} else {
    const connection = await amqplib.connect(`amqp://${servers.split(",")[0]}`);
    const channel = await connection.createConfirmChannel();
    const put = (confirmed: (value: unknown) => void, refused: (error: unknown) => void) =>
        channel.sendToQueue(queue, body, { persistent: true }, (error) => (error ? refused(error) : confirmed(true)));
    await putAll(() => new Promise(put));
    const done = Promise.withResolvers<void>();
    await channel.consume(queue, (message) => {
        if (worked()) done.resolve();
        channel.ack(message!);
    });
    await done.promise;
    await connection.close();
}
console.log(JSON.stringify(rates));
