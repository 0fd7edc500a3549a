"""Tutorial 6: asks the server for a Fibonacci number."""
import uuid

import pika


class FibonacciClient:
    def __init__(self):
        self.connection = pika.BlockingConnection(pika.ConnectionParameters(host="localhost"))
        self.channel = self.connection.channel()
        self.callback_queue = self.channel.queue_declare(queue="", exclusive=True).method.queue
        self.channel.basic_consume(queue=self.callback_queue, on_message_callback=self.on_response, auto_ack=True)

    def on_response(self, channel, method, properties, body):
        if properties.correlation_id == self.id:
            self.response = body

    def call(self, n):
        self.response = None
        self.id = str(uuid.uuid4())
        properties = pika.BasicProperties(reply_to=self.callback_queue, correlation_id=self.id)
        self.channel.basic_publish(exchange="", routing_key="rpc_queue", properties=properties, body=str(n))
        while self.response is None:
            self.connection.process_data_events(time_limit=None)
        return int(self.response)


print(" [x] Requesting fib(20)")
print(f" [.] Got {FibonacciClient().call(20)}")
