"""A member of a consumer group: which records of its page are finished, and when it commits them.

It polls with `manual_commit`, so a record is committed only after the program has finished it. The answer to that poll divides
its partitions into parts. Each part then has a poll waiting at the node with its records, also while the program works. Commits
follow the clock, and not the pages.

Invariant: committed ≤ finished ≤ handed out ≤ the length of the page.
Invariant: a poll that does not continue is sent only when all finished records are committed, or can no longer be.
"""

import asyncio
import math
from collections.abc import Callable, Iterator
from time import monotonic
from typing import NamedTuple

from . import v1
from ._errors import HighwaterError, InvalidRequest, RecordsLost, TransactionAborted, Unavailable, from_detail
from ._nodes import Nodes, logger
from ._page import Decoded
from ._records import Record
from ._stop import Stop

POLL_WAIT_MS = 2000
# Bounds the work that a crash repeats.
_COMMIT_SECONDS = 1.0
# A join that was given up could be executed after the member has left. Its partitions would then wait for a lease.
_STOP_GRACE_SECONDS = 0.4
_LEAVE_SECONDS = 10.0
# The most that a node returns.
BACKLOG_PAGE_RECORDS = 10_000
_LOST_MEMBER = {"FENCED_MEMBER", "UNKNOWN_MEMBER"}
# Stands for a poll of all parts.
_WHOLE_MEMBER = -1
_NO_PAGE = Decoded(v1.PollResponse, b"")


class _Source(NamedTuple):
    part: int
    node_id: int
    token: str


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
        self._page = _NO_PAGE
        # The poll that the page has come from, with the token of its response.
        self._source = _Source(_WHOLE_MEMBER, 0, "")
        self._committed = self._finished = self._handed_out = 0
        # By part, the token of the last page that is finished but not committed. It also covers the pages before it.
        self._uncommitted: dict[int, str] = {}
        # One for each part, the oldest first.
        self._polls: dict[asyncio.Task[Decoded[v1.PollResponse]], _Source] = {}

    def records(self) -> Iterator[Record]:
        """Hands out records until the member has something to tell the group. Asking for the next one finishes a record."""
        page, stop = self._page, self.stop
        for self._handed_out, record in enumerate(page.records(self._finished), self._finished + 1):
            yield record
            self._finished = self._handed_out
            if monotonic() >= self._commit_at or stop.is_set or page is not self._page:
                return

    def pages(self) -> Iterator[list[Record]]:
        self._handed_out = self._page.count
        yield list(self._page.records(self._finished))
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
            self._drop_pages()

    def _drop_pages(self) -> None:
        """The next poll starts at the group's offsets."""
        for poll in self._polls:
            poll.cancel()
            # The next poll gets the same error, if it lasts.
            poll.add_done_callback(lambda task: task.cancelled() or task.exception())
        self._page, self._polls = _NO_PAGE, {}
        self._committed = self._finished = self._handed_out = 0

    async def _advance(self) -> None:
        while not self.stop.is_set:
            if self._finished == self._page.count:
                await self._turn_page()
            elif monotonic() >= self._commit_at:
                await self._commit()
            else:
                return

    def _note_finished_page(self) -> None:
        if self._committed < self._finished == self._page.count:
            self._uncommitted[self._source.part], self._committed = self._source.token, self._finished

    async def _turn_page(self) -> None:
        self._note_finished_page()
        if monotonic() >= self._commit_at or not self._polls:
            await self._commit()
        if not self._polls:
            whole = _Source(_WHOLE_MEMBER, 0, self._request.token)
            return self._accept(whole, await self._poll(whole))
        if not any(poll.done() for poll in self._polls):
            seconds = self._commit_at - monotonic() if self._uncommitted else None
            await asyncio.wait(self._polls, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        if answered := next((poll for poll in self._polls if poll.done()), None):
            source = self._polls.pop(answered)
            if answered.exception() or not answered.result().response.is_continued:
                self._drop_pages()
                answered.result()
            else:
                self._accept(source, answered.result())

    async def _poll(self, source: _Source) -> Decoded[v1.PollResponse]:
        request = v1.PollRequest()
        request.CopyFrom(self._request)
        if source.part != _WHOLE_MEMBER:
            request.token, request.continues = source.token, True
            request.max_records = request.max_records or (BACKLOG_PAGE_RECORDS if self.takes_single_records else 0)
        encoded = await self._nodes.call_for_bytes(request, timeout=math.inf, node_id=source.node_id)
        return Decoded(v1.PollResponse, encoded, request.topics)

    async def _commit(self) -> None:
        """Commits all that is finished. Renews the lease unless a poll follows."""
        try:
            await self._commit_earlier_pages(math.inf)
            if self._finished < self._page.count:
                request = self._commit_request(self._finished)
                request.renew = True
                response: v1.CommitResponse = await self._nodes.call(request, timeout=math.inf)
                self._committed = self._finished
                if response.should_poll:
                    self._drop_pages()
        except HighwaterError as error:
            if error.code not in _LOST_MEMBER:
                raise
            self._uncommitted.clear()
            self._drop_pages()
        self._commit_at = monotonic() + self._commit_seconds

    async def _commit_earlier_pages(self, timeout: float) -> None:
        for part, token in list(self._uncommitted.items()):
            await self._nodes.call(v1.CommitRequest(group=self._request.group, token=token), timeout=timeout)
            self._uncommitted.pop(part, None)

    def _accept(self, source: _Source, page: Decoded[v1.PollResponse]) -> None:
        polled = page.response
        if not self._uncommitted:
            self._commit_at = monotonic() + self._commit_seconds
        self._page, self._source = _NO_PAGE, source._replace(token=polled.token)
        self._committed = self._finished = self._handed_out = 0
        if source.part == _WHOLE_MEMBER:
            # Only this token stands for all partitions.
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
        self._page = page
        parts = [_Source(place, part.node_id, part.token) for place, part in enumerate(polled.parts)]
        for following in parts if source.part == _WHOLE_MEMBER else [self._source]:
            self._polls[asyncio.create_task(self._poll(following))] = following

    def _report(self, error: HighwaterError) -> None:
        if not self._on_error:
            raise error
        self._on_error(error)

    async def _leave(self) -> None:
        # Another task may close the client during a poll, which would join the group again if the leave overtook it.
        async with self._advancing:
            if not self._request.token:
                return
        self._note_finished_page()
        request = self._commit_request(self._finished)
        request.leave = request.abandon = True
        self._drop_pages()
        try:
            async with asyncio.timeout(_LEAVE_SECONDS + 1):
                await self._commit_earlier_pages(_LEAVE_SECONDS)
                await self._nodes.call(request, timeout=_LEAVE_SECONDS)
        except (HighwaterError, TimeoutError) as error:
            logger.warning("cannot leave group %s, so the finished records of the last second may come again: %r", self._request.group, error)

    def _commit_request(self, count: int) -> v1.CommitRequest:
        """Commits the first records of the page."""
        assert self._committed <= count <= self._handed_out <= self._page.count
        request = v1.CommitRequest(group=self._request.group, token=self._source.token)
        if count < self._page.count:
            request.abandon = True
            ends = {(topic, partition): offset + 1 for topic, partition, offset in self._page.places(self._committed, count)}
            for (topic, partition), offset in ends.items():
                request.offsets.add(topic=topic, partition=partition, offset=offset)
        return request
