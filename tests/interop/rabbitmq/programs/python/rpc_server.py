"""Tutorial 6: computes Fibonacci numbers for others."""
import pika

connection = pika.BlockingConnection(pika.ConnectionParameters(host="localhost"))
channel = connection.channel()
channel.queue_declare(queue="rpc_queue")


def fib(n):
    return n if n < 2 else fib(n - 1) + fib(n - 2)


def on_request(channel, method, request, body):
    print(f" [.] fib({int(body)})", flush=True)
    properties = pika.BasicProperties(correlation_id=request.correlation_id)
    channel.basic_publish(exchange="", routing_key=request.reply_to, properties=properties, body=str(fib(int(body))))
    channel.basic_ack(delivery_tag=method.delivery_tag)


channel.basic_qos(prefetch_count=1)
channel.basic_consume(queue="rpc_queue", on_message_callback=on_request)
print(" [*] Waiting for requests", flush=True)
channel.start_consuming()
