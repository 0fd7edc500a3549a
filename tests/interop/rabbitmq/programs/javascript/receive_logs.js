// Tutorials 3, 4 and 5: prints the log messages with these routing keys: receive_logs.js TYPE BINDING_KEY...
import amqp from "amqplib";

const [type, ...bindingKeys] = process.argv.slice(2);
const connection = await amqp.connect("amqp://localhost");
const channel = await connection.createChannel();
await channel.assertExchange(`${type}_logs`, type, { durable: false });
const { queue } = await channel.assertQueue("", { exclusive: true });
for (const key of bindingKeys) await channel.bindQueue(queue, `${type}_logs`, key);
const print = (message) => console.log(` [x] ${message.fields.routingKey}:${message.content}`);
await channel.consume(queue, print, { noAck: true });
console.log(" [*] Waiting for logs");
