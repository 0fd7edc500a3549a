"""Reads without a group: a topic, the history of a key, or the changes of many keys."""

import asyncio
import math
from collections.abc import AsyncGenerator
from time import monotonic

from . import v1
from ._errors import Unavailable, from_detail
from ._nodes import MESSAGE_BYTES_MAX, Connections, Nodes
from ._records import History, Page, Record, records_of

_WAIT_MS = 2000
# Hundreds of idle keys should cost the nodes little. A watcher notices a paused node only after this time.
_WATCH_WAIT_MS = 15_000
# Well below the 256 calls that a connection carries, and nginx's 128.
_KEYS_PER_CONNECTION = 100


def key_request(topic: str, key: bytes, only_latest: bool) -> v1.ReadRequest:
    return v1.ReadRequest(topic=topic, partition_of_key=key, only_key=True, only_latest=only_latest)


async def pages(nodes: Nodes, request: v1.ReadRequest, follow: bool) -> AsyncGenerator[Page, None]:
    while True:
        response = await _next_page(nodes, request, math.inf if follow else None)
        is_last = response.is_at_end and not follow
        if response.records or is_last:
            yield Page(records_of(response.records), response.cursor)
        if is_last:
            return
        request.wait_ms = _WAIT_MS if follow else 0


async def history(nodes: Nodes, request: v1.ReadRequest, earlier: list[Record]) -> History:
    records, deadline = list(earlier), monotonic() + nodes.timeout
    while True:
        response = await _next_page(nodes, request, None)
        for record in records_of(response.records):
            if record.is_erasure:
                records.clear()
            else:
                records.append(record)
        if response.is_at_end and not response.held_back:
            [end] = response.next_offsets.values()
            if request.only_latest:
                # Its cursor would skip records.
                return History(request.topic, request.partition_of_key, records[-1:], end, "", response.cursor)
            return History(request.topic, request.partition_of_key, records, end, response.cursor, response.cursor)
        if response.held_back and monotonic() > deadline:
            raise Unavailable(f"a record of the key in '{request.topic}' waits for an open transaction", "DEADLINE_EXCEEDED")
        # Acknowledged records behind an open transaction belong to the history too. Its abort wakes no reader.
        request.wait_ms = 200 if response.held_back else 0


async def watch(nodes: Nodes, requests: list[v1.ReadRequest]) -> AsyncGenerator[list[Record], None]:
    changes: asyncio.Queue[list[Record] | Exception] = asyncio.Queue(1)

    async def follow(request: v1.ReadRequest, over: Connections) -> None:
        try:
            while True:
                if records := (await _next_page(nodes, request, math.inf, over)).records:
                    await changes.put(records_of(records))
                request.wait_ms = _WATCH_WAIT_MS
        except Exception as error:
            await changes.put(error)

    # Waiting calls have connections of their own, so that they never hold up a write.
    connections = [nodes.other_connections() for _ in requests[::_KEYS_PER_CONNECTION]]
    tasks = [asyncio.create_task(follow(each, connections[place // _KEYS_PER_CONNECTION])) for place, each in enumerate(requests)]
    try:
        while tasks:
            change = await changes.get()
            if isinstance(change, Exception):
                raise change
            yield change
    finally:
        for task in tasks:
            task.cancel()
        for each in connections:
            await each.close()


async def _next_page(nodes: Nodes, request: v1.ReadRequest, timeout: float | None, over: Connections | None = None) -> v1.ReadResponse:
    """Moves the request's cursor."""
    request.max_message_bytes = MESSAGE_BYTES_MAX
    response: v1.ReadResponse = await nodes.call(request, timeout=timeout, over=over)
    for detail in response.errors:
        if not detail.retriable:
            raise from_detail(detail)
    request.cursor = response.cursor
    return response
