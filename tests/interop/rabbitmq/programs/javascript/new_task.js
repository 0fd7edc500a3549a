// Tutorial 2: puts a task into a durable queue. Each dot in its text is a moment of work.
import amqp from "amqplib";

const message = process.argv.slice(2).join(" ") || "Hello World!";
const connection = await amqp.connect("amqp://localhost");
const channel = await connection.createChannel();
await channel.assertQueue("task_queue", { durable: true });
channel.sendToQueue("task_queue", Buffer.from(message), { persistent: true });
console.log(` [x] Sent ${message}`);
await channel.close();
await connection.close();
