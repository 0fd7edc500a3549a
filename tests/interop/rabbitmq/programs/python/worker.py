"""Tutorial 2: does one task after another, and acknowledges each of them."""
import time

import pika

connection = pika.BlockingConnection(pika.ConnectionParameters(host="localhost"))
channel = connection.channel()
channel.queue_declare(queue="task_queue", durable=True)


def work(channel, method, properties, body):
    print(f" [x] Working on {body.decode()}", flush=True)
    time.sleep(body.count(b".") / 10)
    print(f" [x] Done {body.decode()}", flush=True)
    channel.basic_ack(delivery_tag=method.delivery_tag)


channel.basic_qos(prefetch_count=1)
channel.basic_consume(queue="task_queue", on_message_callback=work)
print(" [*] Waiting for messages", flush=True)
channel.start_consuming()
