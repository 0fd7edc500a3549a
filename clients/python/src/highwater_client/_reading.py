"""Reads without a group: a topic, the history of a key, or the changes of many keys."""

import asyncio
import math
from collections.abc import AsyncGenerator
from itertools import count
from time import monotonic

from . import v1
from ._connections import MESSAGE_BYTES_MAX
from ._errors import Unavailable, from_detail
from ._nodes import Nodes
from ._page import Decoded
from ._records import History, Page, Record

_WAIT_MS = 2000
# Hundreds of idle keys should cost the nodes little. A watcher notices a paused node only after this time.
_WATCH_WAIT_MS = 15_000


def key_request(topic: str, key: bytes, only_latest: bool) -> v1.ReadRequest:
    return v1.ReadRequest(topic=topic, partition_of_key=key, only_key=True, only_latest=only_latest)


async def pages(nodes: Nodes, request: v1.ReadRequest, follow: bool) -> AsyncGenerator[Page, None]:
    """Fetches a page ahead of the caller. It begins that with the second one, because many callers want only the first."""
    timeout = math.inf if follow else None
    ahead: asyncio.Task[Decoded[v1.ReadResponse]] | None = None
    try:
        for number in count():
            page = await (ahead or _next_page(nodes, request, timeout))
            is_last = page.response.is_at_end and not follow
            request.wait_ms = _WAIT_MS if follow else 0
            if number and not is_last:
                ahead = asyncio.create_task(_next_page(nodes, request, timeout), eager_start=True)
                # The error of a page that nobody asks for is worth no warning.
                ahead.add_done_callback(lambda task: task.cancelled() or task.exception())
                # gRPC sends the request in the loop's next round.
                await asyncio.sleep(0)
            if page.count or is_last:
                yield Page(list(page.records()), page.response.cursor)
            if is_last:
                return
    finally:
        if ahead:
            ahead.cancel()


async def history(nodes: Nodes, request: v1.ReadRequest, earlier: list[Record]) -> History:
    records, deadline = list(earlier), monotonic() + nodes.timeout
    while True:
        page = await _next_page(nodes, request, None)
        response = page.response
        for record in page.records():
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

    async def follow(request: v1.ReadRequest) -> None:
        request.wait_ms = _WATCH_WAIT_MS
        try:
            while True:
                if records := list((await _next_page(nodes, request, math.inf)).records()):
                    await changes.put(records)
        except Exception as error:
            await changes.put(error)

    tasks = [asyncio.create_task(follow(each)) for each in requests]
    try:
        while tasks:
            change = await changes.get()
            if isinstance(change, Exception):
                raise change
            yield change
    finally:
        for task in tasks:
            task.cancel()


async def _next_page(nodes: Nodes, request: v1.ReadRequest, timeout: float | None) -> Decoded[v1.ReadResponse]:
    """Moves the request's cursor."""
    request.max_message_bytes = MESSAGE_BYTES_MAX
    page = Decoded(v1.ReadResponse, await nodes.call_for_bytes(request, timeout=timeout), [request.topic])
    for detail in page.response.errors:
        if not detail.retriable:
            raise from_detail(detail)
    request.cursor = page.response.cursor
    return page
