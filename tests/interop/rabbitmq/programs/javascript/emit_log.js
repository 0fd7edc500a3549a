// Tutorials 3, 4 and 5: sends a log message: emit_log.js TYPE ROUTING_KEY MESSAGE, where TYPE is the exchange's type.
import amqp from "amqplib";

const [type, routingKey, message] = process.argv.slice(2);
const connection = await amqp.connect("amqp://localhost");
const channel = await connection.createChannel();
await channel.assertExchange(`${type}_logs`, type, { durable: false });
channel.publish(`${type}_logs`, routingKey, Buffer.from(message));
console.log(` [x] Sent ${routingKey}:${message}`);
await channel.close();
await connection.close();
