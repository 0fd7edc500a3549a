"""Tutorials 3, 4 and 5: sends a log message: emit_log.py TYPE ROUTING_KEY MESSAGE, where TYPE is the exchange's type."""
import sys

import pika

kind, routing_key, message = sys.argv[1:]
connection = pika.BlockingConnection(pika.ConnectionParameters(host="localhost"))
channel = connection.channel()
channel.exchange_declare(exchange=f"{kind}_logs", exchange_type=kind)
channel.basic_publish(exchange=f"{kind}_logs", routing_key=routing_key, body=message)
print(f" [x] Sent {routing_key}:{message}")
connection.close()
