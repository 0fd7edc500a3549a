"""Begins and ends the transactions of one transactional id."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from . import v1
from ._errors import Fenced, HighwaterError, TransactionAborted, Unavailable
from ._member import Member
from ._nodes import Nodes
from ._writer import Writer

_ABORT_SECONDS = 10.0


class TransactionalId:
    def __init__(self, nodes: Nodes, name: str) -> None:
        self._nodes = nodes
        self._name = name
        self._turn = asyncio.Lock()
        self._next: v1.TransactionHandle | None = None
        self._timeout_ms = 0
        # A transaction whose end has not been confirmed. Taking the id over again instead would fence a successor.
        self._unended: v1.EndTransactionRequest | None = None
        self._fenced: Fenced | None = None

    @asynccontextmanager
    async def transaction(self, member: Member | None, timeout_ms: int) -> AsyncIterator[Writer]:
        is_committed = False
        if member:
            member.begin_transaction()
        try:
            async with self._turn:
                handle = await self._begin(timeout_ms, has_consumer=member is not None)
                writer = Writer(self._nodes, handle)
                try:
                    yield writer
                    await writer.flush()
                    has_offsets = member is not None and await member.commit_in(handle)
                except BaseException:
                    writer.close()
                    await self._abort(handle)
                    raise
                writer.close()
                if has_offsets or writer.is_used():
                    await self._commit(handle)
                is_committed = True
        except Fenced as error:
            self._fenced = error
            raise
        finally:
            if member:
                member.end_transaction(is_committed)

    async def _begin(self, timeout_ms: int, has_consumer: bool) -> v1.TransactionHandle:
        if self._fenced:
            raise self._fenced
        if unended := self._unended:
            try:
                await self._end(unended)
            except TransactionAborted:
                await self._end(v1.EndTransactionRequest(transaction=self._next))
            else:
                if unended.commit and has_consumer:
                    # The consumer has polled while that commit was open, so its page may have records that are now committed.
                    raise TransactionAborted("the transaction before this one was committed only now")
        if self._next is None:
            response = await self._nodes.call(v1.InitTransactionsRequest(transactional_id=self._name, timeout_ms=timeout_ms))
            self._next, self._timeout_ms = response.next, timeout_ms
        if timeout_ms != self._timeout_ms:
            raise ValueError(f"all transactions of '{self._name}' must have the same timeout")
        assert self._next is not None
        return self._next

    async def _commit(self, handle: v1.TransactionHandle) -> None:
        try:
            await self._end(v1.EndTransactionRequest(transaction=handle, commit=True))
        except TransactionAborted:
            await self._abort(handle)
            raise

    async def _abort(self, handle: v1.TransactionHandle) -> None:
        """The caller reports the cause of the abort. If the abort fails too, the next transaction repeats it."""
        try:
            await self._end(v1.EndTransactionRequest(transaction=handle), _ABORT_SECONDS)
        except Fenced:
            raise
        except HighwaterError:
            pass

    async def _end(self, request: v1.EndTransactionRequest, timeout: float | None = None) -> None:
        self._unended = request
        try:
            self._next = (await self._nodes.call(request, timeout=timeout)).next
        except HighwaterError as error:
            # For example, the cluster has forgotten an id that was idle for days.
            if not isinstance(error, Unavailable | TransactionAborted):
                self._next = self._unended = None
            raise
        self._unended = None
