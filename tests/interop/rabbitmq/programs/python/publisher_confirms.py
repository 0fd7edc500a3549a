"""Tutorial 7: waits for the broker's confirmation of each message. Without a queue, a mandatory message is an error."""
import pika
from pika.exceptions import UnroutableError

connection = pika.BlockingConnection(pika.ConnectionParameters("localhost"))
channel = connection.channel()
queue = channel.queue_declare(queue="", exclusive=True).method.queue
channel.confirm_delivery()
for number in range(500):
    channel.basic_publish(exchange="", routing_key=queue, body=str(number), mandatory=True)
count = channel.queue_declare(queue=queue, passive=True).method.message_count
print(f" [x] Published {count} messages, each confirmed")
try:
    channel.basic_publish(exchange="", routing_key="nowhere", body="lost", mandatory=True)
except UnroutableError:
    print(" [x] Returned a message without a queue")
connection.close()
