"""A member of a consumer group: which records of its page are finished, and when it commits them.

It polls with `manual_commit`, so a record is committed only after the program has finished it. Each poll continues behind
the page before, and with a backlog it is sent while the program still works. Commits follow the clock, and not the pages.

Invariant: committed ≤ finished ≤ handed out ≤ the length of the page.
Invariant: a poll that does not continue is sent only when all finished records are committed, or can no longer be.
"""

import asyncio
import math
from collections.abc import Callable, Iterator
from time import monotonic

from . import v1
from ._errors import HighwaterError, InvalidRequest, RecordsLost, TransactionAborted, Unavailable, from_detail
from ._nodes import Nodes, logger
from ._records import Record, record_of, records_of
from ._stop import Stop

POLL_WAIT_MS = 2000
# Bounds the work that a crash repeats.
_COMMIT_SECONDS = 1.0
# A join that was given up could be executed after the member has left. Its partitions would then wait for a lease.
_STOP_GRACE_SECONDS = 0.4
_LEAVE_SECONDS = 10.0
# The most that a node returns.
_BACKLOG_PAGE_RECORDS = 10_000
_LOST_MEMBER = {"FENCED_MEMBER", "UNKNOWN_MEMBER"}


class Member:
    def __init__(self, nodes: Nodes, request: v1.PollRequest, stop: Stop, on_error: Callable[[HighwaterError], object] | None) -> None:
        self.stop = stop
        # Whether the program sees no pages, so that their size is ours to choose.
        self.takes_single_records = False
        self._nodes = nodes
        self._request = request
        self._on_error = on_error
        self._commit_seconds = min(_COMMIT_SECONDS, request.lease_ms / 1000 / 4)
        self._commit_at = 0.0
        self._leaving: asyncio.Task[None] | None = None
        self._advancing = asyncio.Lock()
        # They are converted as they are handed out, while the next page is on its way.
        self._page: list[v1.StoredRecord] = []
        self._committed = self._finished = self._handed_out = 0
        # The token of the last page that is finished but not committed. It also covers the pages before it.
        self._uncommitted_token = ""
        self._next_poll: asyncio.Task[v1.PollResponse] | None = None

    def records(self) -> Iterator[Record]:
        """Hands out records until the member has something to tell the group. Asking for the next one finishes a record."""
        page, stop = self._page, self.stop
        while page is self._page and (place := self._finished) < len(page) and not stop.is_set:
            self._handed_out = place + 1
            yield record_of(page[place])
            self._finished = self._handed_out
            if monotonic() >= self._commit_at:
                return

    def pages(self) -> Iterator[list[Record]]:
        self._handed_out = len(self._page)
        yield records_of(self._page[self._finished :])
        self._finished = self._handed_out

    async def advance(self) -> bool:
        """Commits if that is due, and waits until there are records. Returns False after a stop."""
        async with self._advancing:
            if not self.stop.is_set:
                await self.stop.unless_set(self._advance(), _STOP_GRACE_SECONDS)
        return not self.stop.is_set

    async def leave(self) -> None:
        """Commits what is finished, and hands the partitions over. Goes on if the caller is cancelled."""
        self.stop.set()
        self._leaving = self._leaving or asyncio.create_task(self._leave())
        await asyncio.shield(self._leaving)

    def begin_transaction(self) -> None:
        """After an abort, the program still holds records that will come again. Their results would be written twice."""
        if not self._handed_out:
            raise InvalidRequest("the consumer has no current record: after an abort, continue its loop, which brings the records again")

    async def commit_in(self, transaction: v1.TransactionHandle) -> bool:
        """Adds the records that were handed out to a transaction. Returns whether there were any."""
        if self._handed_out == self._committed:
            return False
        request = self._commit_request(self._handed_out)
        request.transaction.CopyFrom(transaction)
        try:
            await self._commit_earlier_pages(self._nodes.timeout)
            await self._nodes.call(request)
        except HighwaterError as error:
            if error.code in _LOST_MEMBER:
                raise TransactionAborted(f"another member may have the consumed records: {error}", error.code) from None
            raise
        return True

    def end_transaction(self, is_committed: bool) -> None:
        if is_committed:
            self._committed = self._finished = self._handed_out
        else:
            self._drop_page()

    def _drop_page(self) -> None:
        """The next poll starts at the group's offsets."""
        if next_poll := self._next_poll:
            next_poll.cancel()
            # The next poll gets the same error, if it lasts.
            next_poll.add_done_callback(lambda task: task.cancelled() or task.exception())
        self._page, self._next_poll = [], None
        self._committed = self._finished = self._handed_out = 0

    async def _advance(self) -> None:
        while not self.stop.is_set:
            if self._finished == len(self._page):
                await self._turn_page()
            elif monotonic() >= self._commit_at:
                await self._commit()
            else:
                return

    async def _turn_page(self) -> None:
        if self._committed < self._finished:
            self._uncommitted_token, self._committed = self._request.token, self._finished
        if self._next_poll:
            polled = await asyncio.shield(self._next_poll)
        else:
            if monotonic() >= self._commit_at or not self._page:
                await self._commit()
            if not self._page:
                return await self._poll()
            polled = await self._continue(self._wait_ms(), self._request.max_records)
            if not self._uncommitted_token:
                self._commit_at = monotonic() + self._commit_seconds
        if polled.is_continued:
            self._accept(polled)
        else:
            self._drop_page()

    def _wait_ms(self) -> int:
        """A poll must not wait beyond the time of the next commit."""
        return max(0, int((self._commit_at - monotonic()) * 1000)) if self._uncommitted_token else POLL_WAIT_MS

    async def _continue(self, wait_ms: int, max_records: int) -> v1.PollResponse:
        request = v1.PollRequest()
        request.CopyFrom(self._request)
        request.continues, request.wait_ms, request.max_records = True, wait_ms, max_records
        polled: v1.PollResponse = await self._nodes.call(request, timeout=math.inf)
        return polled

    async def _commit(self) -> None:
        """Commits all that is finished. Renews the lease unless a poll follows."""
        try:
            await self._commit_earlier_pages(math.inf)
            if self._finished < len(self._page):
                request = self._commit_request(self._finished)
                request.renew = True
                response: v1.CommitResponse = await self._nodes.call(request, timeout=math.inf)
                self._committed = self._finished
                if response.should_poll:
                    self._drop_page()
        except HighwaterError as error:
            if error.code not in _LOST_MEMBER:
                raise
            self._uncommitted_token = ""
            self._drop_page()
        self._commit_at = monotonic() + self._commit_seconds

    async def _commit_earlier_pages(self, timeout: float) -> None:
        if self._uncommitted_token:
            await self._nodes.call(v1.CommitRequest(group=self._request.group, token=self._uncommitted_token), timeout=timeout)
            self._uncommitted_token = ""

    async def _poll(self) -> None:
        assert not self._uncommitted_token
        self._accept(await self._nodes.call(self._request, timeout=math.inf))
        self._commit_at = monotonic() + self._commit_seconds

    def _accept(self, polled: v1.PollResponse) -> None:
        self._drop_page()
        self._request.token = polled.token
        group = self._request.group
        if polled.lease_expired:
            logger.warning("the lease in group %s has expired, so some records may come again; if the handler is slow, raise lease", group)
        if polled.lost_records:
            self._report(RecordsLost(
                f"retention has deleted {polled.lost_records} records before group {group} has read them; "
                "to go on without them, reset the group's offsets, or pass on_error"
            ))
        for error in map(from_detail, polled.errors):
            if isinstance(error, Unavailable):
                logger.info("group %s cannot read a partition for now: %s", group, error)
            else:
                self._report(error)
        self._page = list(polled.records)
        if polled.has_more:
            size = self._request.max_records or (_BACKLOG_PAGE_RECORDS if self.takes_single_records else 0)
            self._next_poll = asyncio.create_task(self._continue(0, size))

    def _report(self, error: HighwaterError) -> None:
        if not self._on_error:
            raise error
        self._on_error(error)

    async def _leave(self) -> None:
        # Another task may close the client during a poll, which would join the group again if the leave overtook it.
        async with self._advancing:
            if not self._request.token:
                return
        if self._committed < self._finished == len(self._page):
            self._uncommitted_token, self._committed = self._request.token, self._finished
        request = self._commit_request(self._finished)
        request.leave = request.abandon = True
        self._drop_page()
        try:
            async with asyncio.timeout(_LEAVE_SECONDS + 1):
                await self._commit_earlier_pages(_LEAVE_SECONDS)
                await self._nodes.call(request, timeout=_LEAVE_SECONDS)
        except (HighwaterError, TimeoutError) as error:
            logger.warning("cannot leave group %s, so the finished records of the last second may come again: %r", self._request.group, error)

    def _commit_request(self, count: int) -> v1.CommitRequest:
        """Commits the first records of the page."""
        assert self._committed <= count <= self._handed_out <= len(self._page)
        request = v1.CommitRequest(group=self._request.group, token=self._request.token)
        if count < len(self._page):
            request.abandon = True
            ends = {(record.topic, record.partition): record.offset + 1 for record in self._page[self._committed : count]}
            for (topic, partition), offset in ends.items():
                request.offsets.add(topic=topic, partition=partition, offset=offset)
        return request
