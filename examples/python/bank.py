"""bank.py SERVERS TOPIC: books each line "ACCOUNT AMOUNT [NOTE]" of its input, unless it overdraws the account."""

import sys
from contextlib import suppress

import highwater_client as highwater

with highwater.connect(sys.argv[1]) as log:
    for account, event in (line.strip().split(maxsplit=1) for line in sys.stdin):
        while True:
            history = log.history(sys.argv[2], account)
            balance = sum(int(record.value.split()[0]) for record in history.records if record.value)
            with suppress(highwater.KeyChanged):  # Another teller was faster: read again, and decide again.
                if is_covered := balance + int(event.split()[0]) >= 0:
                    log.append(sys.argv[2], account, event, if_unchanged=history)
                print("booked" if is_covered else "refused", account, event, flush=True)
                break
