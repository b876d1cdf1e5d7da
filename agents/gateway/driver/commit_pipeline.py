"""Commit updates: check their bytes, store them and publish ``update.submitted``.

An upload can also contain a user state, which is stored separately.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import time
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from fedbus.agents.core.client_protocol.effects import CommitUpdate
from fedbus.agents.core.client_protocol.upload_rules import CheckedUpload, validate_upload, wrong_digest
from fedbus.agents.core.rounds.update_checks import UpdateRefusedError
from fedbus.agents.core.schemas.storage import bucket_of_updates
from fedbus.agents.gateway.driver.spool import MAX_IN_MEMORY, Spool
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError, ObjectCorruptError
from fedbus.bus.objects.store import SHORT_BYTES
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.schemas.values import Ref

log = logging.getLogger(__name__)
MAX_BATCH = 1_000
"""Maximum number of updates per batch, so that the first ones do not wait long for their reply."""


@dataclass(slots=True)
class _Commit:
    """An update in the pipeline. The check sets ``checked``, and storing sets the references of update and state."""

    effect: CommitUpdate
    checked: CheckedUpload = field(init=False)
    update: Ref | None = None
    state: Ref | None = None

    @property
    def size(self) -> int:
        return self.effect.upload.progress.size

    @property
    def bucket(self) -> str:
        return bucket_of_updates(self.effect.expected.config)


_Stage = Callable[[Sequence[_Commit]], Coroutine[Any, Any, None]]


class CommitPipeline:
    """Performs each ``CommitUpdate`` in three stages: check, store and publish.

    Each stage works on a batch of updates while its next batch fills, so the cost per update falls under load. An
    update of more than ``SHORT_BYTES`` bytes (512 KiB) is checked and stored alone, so that it does not delay others.

    Args:
        spool: the files of the uploads that arrived in chunks. An upload of one frame has its bytes in ``upload.data``.
        start: starts a coroutine as a background task.
        report: gets each update once, with its error or with None.
    """

    def __init__(
        self,
        bus: Bus,
        spool: Spool,
        start: Callable[[Coroutine[Any, Any, None]], object],
        report: Callable[[CommitUpdate, Exception | None], None],
    ) -> None:
        self._bus = bus
        self._spool = spool
        self._start = start
        self._report = report
        self._waiting: dict[_Stage, list[_Commit]] = {}
        """The updates for the next batches of each stage that is at work."""

    def commit(self, effect: CommitUpdate) -> None:
        """Commit an update in the background."""
        crash_point("gateway.committed")
        self._spool.close(effect.upload)
        self._add(self._check, _Commit(effect))

    def _add(self, stage: _Stage, commit: _Commit) -> None:
        """Queue an update for a stage, and start that stage if it is idle."""
        if commit.size > SHORT_BYTES and stage != self._publish:
            self._start(stage([commit]))
        elif stage in self._waiting:
            self._waiting[stage].append(commit)
        else:
            self._waiting[stage] = [commit]
            self._start(self._run_batches(stage))

    async def _run_batches(self, stage: _Stage) -> None:
        """Run a stage until its queue is empty. Then remove the queue, so that ``_add`` starts the stage anew."""
        waiting = self._waiting[stage]
        try:
            # Updates that arrive in the same iteration of the event loop share the first batch.
            await asyncio.sleep(0)
            while batch := waiting[:MAX_BATCH]:
                del waiting[:MAX_BATCH]
                await stage(batch)
        finally:
            del self._waiting[stage]

    async def _check(self, batch: Sequence[_Commit]) -> None:
        """Validate the uploads, in a thread if they are large together, and pass the valid ones on to ``_store``."""

        def check_all() -> list[Exception | None]:
            return [self._check_one(commit) for commit in batch]

        is_quick = sum(commit.size for commit in batch) <= MAX_IN_MEMORY
        errors = check_all() if is_quick else await asyncio.to_thread(check_all)
        for commit, error in zip(batch, errors, strict=True):
            crash_point("gateway.checked")
            if error is None:
                self._add(self._store, commit)
            else:
                self._fail([commit], error)

    def _check_one(self, commit: _Commit) -> Exception | None:
        effect = commit.effect
        upload = commit.effect.upload
        try:
            data = self._spool.read(upload) if upload.data is None else upload.data
            commit.checked = validate_upload(data, upload.sha256, effect.metrics, effect.expected, effect.seals)
        except Exception as error:
            # Even an unexpected error must not stop the gateway. It is reported as the result of this update.
            return error
        return None

    async def _store(self, batch: Sequence[_Commit]) -> None:
        """Store the updates and the states of their users. An update with a wrong digest gets no reference."""
        try:
            # ``_add`` gives a large update a batch of its own.
            if batch[0].size > SHORT_BYTES:
                await self._store_large(batch[0])
            else:
                for bucket in dict.fromkeys(commit.bucket for commit in batch):
                    await self._store_small([commit for commit in batch if commit.bucket == bucket], bucket)
        except Exception as error:
            self._fail(batch, error)
            return
        for commit in batch:
            crash_point("gateway.object_put")
            if commit.update is None:
                self._fail([commit], wrong_digest())
            else:
                self._add(self._publish, commit)

    async def _store_small(self, batch: Sequence[_Commit], bucket: str) -> None:
        """Store the updates together in shared objects."""
        # Each state is a separate object, because clients download it by its digest.
        states = [bytes(commit.checked.state) for commit in batch if commit.checked.state is not None]
        state_refs = iter(await self._bus.objects.put_all(states, bucket=bucket))
        contents = [bytes(commit.checked.update) for commit in batch]
        digests = []
        for commit, content in zip(batch, contents, strict=True):
            if commit.checked.state is None:
                digests.append(commit.effect.upload.sha256)
            else:
                # The announced digest covers update and state together, so the update alone needs a new one.
                digests.append(hashlib.sha256(content).hexdigest())
        update_refs = await self._bus.objects.put_parts(contents, digests=digests, bucket=bucket)
        for commit, ref in zip(batch, update_refs, strict=True):
            commit.update = ref
            if commit.checked.state is not None:
                commit.state = next(state_refs)

    async def _store_large(self, commit: _Commit) -> None:
        """Store one update as its own object. With a wrong digest, ``commit.update`` stays None."""
        put = partial(self._bus.objects.put, bucket=commit.bucket)
        upload = commit.effect.upload
        if commit.checked.state is None:
            with contextlib.suppress(ObjectCorruptError):
                # ``put_file`` would hash the bytes twice, in case the file changes. A complete upload does not change.
                commit.update = await put(commit.checked.update, sha256=upload.sha256)
        else:
            commit.state = await put(commit.checked.state)
            commit.update = await put(commit.checked.update)

    async def _publish(self, batch: Sequence[_Commit]) -> None:
        """Publish ``update.submitted`` for each stored update, and report the results to the core."""
        now = time.monotonic()
        events = []
        for commit in batch:
            assert commit.update is not None
            event = commit.effect.submission(commit.update, commit.checked.norm, now, commit.state)
            events.append((event, commit.effect.cause))
        try:
            results = await self._bus.publish_all(events)
        except Exception as error:
            self._fail(batch, error)
            return
        crash_point("gateway.submitted")
        for commit, result in zip(batch, results, strict=True):
            if isinstance(result, ConflictingEventError):
                duplicate = UpdateRefusedError("duplicate", "another update of this user was submitted before")
                self._fail([commit], duplicate)
            else:
                self._report(commit.effect, None)

    def _fail(self, batch: Sequence[_Commit], error: Exception) -> None:
        """Report an error for each update. It is also logged, unless it is an ordinary refusal of a client's update."""
        if not isinstance(error, UpdateRefusedError):
            log.error("an update could not be committed", exc_info=error, extra=batch[0].effect.upload.lease.about)
        for commit in batch:
            self._report(commit.effect, error)
