// Tutorial 6: computes Fibonacci numbers for others.
import amqp from "amqplib";

const fib = (n) => (n < 2 ? n : fib(n - 1) + fib(n - 2));
const connection = await amqp.connect("amqp://localhost");
const channel = await connection.createChannel();
await channel.assertQueue("rpc_queue", { durable: false });
await channel.prefetch(1);
await channel.consume("rpc_queue", (request) => {
  const n = Number(request.content.toString());
  console.log(` [.] fib(${n})`);
  const { replyTo, correlationId } = request.properties;
  channel.sendToQueue(replyTo, Buffer.from(String(fib(n))), { correlationId });
  channel.ack(request);
});
console.log(" [*] Waiting for requests");
