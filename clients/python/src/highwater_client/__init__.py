"""The client of Highwater. `connect` returns a blocking client, and `highwater_client.aio.connect` one for asyncio.

```python
import highwater_client as highwater

with highwater.connect() as log:
    log.write("orders", b"paid", key=b"ada")
    for order in log.consume("orders", group="billing", stop_on_signals=True):
        print(order.key, order.value)
```
"""

from . import aio, v1
from ._blocking import Client, Consumer, Transaction, Worker, connect
from ._errors import (
    AccessDenied,
    AlreadyExists,
    Closed,
    Fenced,
    HighwaterError,
    InvalidProfile,
    InvalidRequest,
    KeyChanged,
    NotFound,
    OffsetOutOfRange,
    RecordsLost,
    Reject,
    TooLarge,
    TransactionAborted,
    Unauthenticated,
    Unavailable,
    Unsupported,
)
from ._records import History, Message, Page, Record, Written

__all__ = [
    "connect", "Client", "Consumer", "Transaction", "Worker", "aio", "v1",
    "History", "Message", "Page", "Record", "Written",
    "HighwaterError", "AccessDenied", "AlreadyExists", "Closed", "Fenced", "InvalidProfile", "InvalidRequest", "KeyChanged",
    "NotFound", "OffsetOutOfRange", "RecordsLost", "TooLarge", "TransactionAborted", "Unauthenticated", "Unavailable",
    "Unsupported", "Reject",
]
