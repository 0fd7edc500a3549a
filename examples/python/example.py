"""example.py SERVERS TOPIC GROUP: writes the key=value words of its input, then consumes until Ctrl-C or SIGTERM."""

import sys
import time

import highwater_client as highwater

servers, topic, group = sys.argv[1:]
with highwater.connect(servers) as log:
    for words in map(str.split, sys.stdin):
        for key, _, value in (word.partition("=") for word in words):
            log.send(topic, value, key=key)
        log.flush()
        print("wrote", len(words), flush=True)
    for record in log.consume(topic, group=group, stop_on_signals=True):
        key, value = (record.key or b"").decode(), (record.value or b"").decode()
        print(key, value, flush=True)
        time.sleep(value.count("."))  # The work: a second for each dot.
