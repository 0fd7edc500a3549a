"""Deletes a durable queue and declares it again at once, as an operator's script does. Arguments: QUEUE ARGUMENTS_AS_JSON"""

import json
import os
import sys

import pika

if __name__ == "__main__":
    with pika.BlockingConnection(pika.URLParameters(os.environ["SERVERS"])) as connection:
        channel = connection.channel()
        # Deleting a queue that does not exist succeeds, so a wrong name would go unnoticed.
        channel.queue_declare(sys.argv[1], passive=True)
        channel.queue_delete(sys.argv[1])
        channel.queue_declare(sys.argv[1], durable=True, arguments=json.loads(sys.argv[2]))
