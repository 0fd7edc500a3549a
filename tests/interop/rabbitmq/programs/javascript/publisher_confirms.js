// Tutorial 7: waits for the broker's confirmation of many messages. Without a queue, a mandatory message comes back.
import amqp from "amqplib";

const connection = await amqp.connect("amqp://localhost");
const channel = await connection.createConfirmChannel();
const { queue } = await channel.assertQueue("", { exclusive: true });
for (let number = 0; number < 500; number++) channel.sendToQueue(queue, Buffer.from(String(number)));
await channel.waitForConfirms();
const { messageCount } = await channel.checkQueue(queue);
console.log(` [x] Published ${messageCount} messages, each confirmed`);
channel.on("return", () => console.log(" [x] Returned a message without a queue"));
channel.sendToQueue("nowhere", Buffer.from("lost"), { mandatory: true });
await channel.waitForConfirms();
await connection.close();
