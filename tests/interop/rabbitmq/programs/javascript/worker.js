// Tutorial 2: does one task after another, and acknowledges each of them.
import amqp from "amqplib";

const connection = await amqp.connect("amqp://localhost");
const channel = await connection.createChannel();
await channel.assertQueue("task_queue", { durable: true });
await channel.prefetch(1);
await channel.consume("task_queue", (task) => {
  const text = task.content.toString();
  console.log(` [x] Working on ${text}`);
  setTimeout(() => {
    console.log(` [x] Done ${text}`);
    channel.ack(task);
  }, (text.split(".").length - 1) * 100);
});
console.log(" [*] Waiting for messages");
