"""Tutorials 3, 4 and 5: prints the log messages with these routing keys: receive_logs.py TYPE BINDING_KEY..."""
import sys

import pika

kind, *binding_keys = sys.argv[1:]
connection = pika.BlockingConnection(pika.ConnectionParameters(host="localhost"))
channel = connection.channel()
channel.exchange_declare(exchange=f"{kind}_logs", exchange_type=kind)
result = channel.queue_declare(queue="", exclusive=True)
for binding_key in binding_keys:
    channel.queue_bind(exchange=f"{kind}_logs", queue=result.method.queue, routing_key=binding_key)


def callback(channel, method, properties, body):
    print(f" [x] {method.routing_key}:{body.decode()}", flush=True)


channel.basic_consume(queue=result.method.queue, on_message_callback=callback, auto_ack=True)
print(" [*] Waiting for logs", flush=True)
channel.start_consuming()
