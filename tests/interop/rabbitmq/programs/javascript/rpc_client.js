// Tutorial 6: asks the server for a Fibonacci number.
import { randomUUID } from "node:crypto";

import amqp from "amqplib";

const connection = await amqp.connect("amqp://localhost");
const channel = await connection.createChannel();
const { queue } = await channel.assertQueue("", { exclusive: true });
const correlationId = randomUUID();
const response = new Promise((resolve) => {
  const check = (message) => message.properties.correlationId === correlationId && resolve(message.content);
  channel.consume(queue, check, { noAck: true });
});
console.log(" [x] Requesting fib(20)");
channel.sendToQueue("rpc_queue", Buffer.from("20"), { correlationId, replyTo: queue });
console.log(` [.] Got ${await response}`);
await connection.close();
