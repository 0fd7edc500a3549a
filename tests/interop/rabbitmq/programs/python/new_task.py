"""Tutorial 2: puts a task into a durable queue. Each dot in its text is a moment of work."""
import sys

import pika

message = " ".join(sys.argv[1:]) or "Hello World!"
connection = pika.BlockingConnection(pika.ConnectionParameters("localhost"))
channel = connection.channel()
channel.queue_declare(queue="task_queue", durable=True)
properties = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)
channel.basic_publish(exchange="", routing_key="task_queue", body=message, properties=properties)
print(f" [x] Sent {message}")
connection.close()
