"""Keep the newest model of an open run in the site's folder, where ``fedbus model predict`` can apply it."""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.memory.log import EventLog
from fedbus.bus.process.garbage import return_freed_memory
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.bus.process.systems import shell_line
from fedbus.models.export import write_model
from fedbus.models.run_model import export_for_sites, fetched_model
from fedbus.sites.following.export import bus_with, with_own_grey_range
from fedbus.sites.following.run_feed import RunFeed
from fedbus.sites.learner import SiteProblemError, SiteRun

LOOK_EVERY_S = 0.1
_SCORES_WAIT_S = 20.0
"""Seconds after which a model is exported without the site's scores, for example while it encodes its photos."""
_writing = threading.Lock()
"""An export goes on in its thread after its task is cancelled. The next one has to wait for it."""
log = logging.getLogger(__name__)


class _Version(NamedTuple):
    """A model, and the sentences on its scores at the site."""

    published: ModelPublished
    scores: tuple[str, ...] = ()


class ModelFolder:
    """The folder ``model`` of a run. An export needs none of the site's data, and does not hold up its tasks.

    Args:
        data: the site's photos, for the command in the log.
    """

    def __init__(self, feed: RunFeed, run: SiteRun, data: Path) -> None:
        self._feed = feed
        self._run = run
        self._data = data
        self._folder = run.folder.parent / "model"
        self._described: _Version | None = None
        self._saved: _Version | None = None

    def describe(self, published: ModelPublished, scores: Sequence[str]) -> None:
        """Give the README of a model these sentences on its scores at the site."""
        self._described = _Version(published, tuple(scores))

    @property
    def _newest(self) -> _Version | None:
        published = self._feed.newest_model
        if self._described and self._described.published is published:
            return self._described
        return _Version(published) if published else None

    async def keep_up(self) -> None:
        """Export each new model until cancelled. Of several, only the newest counts."""
        tried = None
        while True:
            await asyncio.sleep(LOOK_EVERY_S)
            if (newest := self._newest) is None or newest == tried:
                continue
            # The scores usually follow at once, and would need a second export.
            deadline = time.monotonic() + _SCORES_WAIT_S
            while self._newest == _Version(newest.published) and time.monotonic() < deadline:  # noqa: ASYNC110
                await asyncio.sleep(LOOK_EVERY_S)
            tried = self._newest
            try:
                await self.update()
            except SiteProblemError as error:
                # The site's labels still count, and the next model may be saved.
                log.warning("%s: %s", newest.published.run, error.with_hint)

    async def update(self) -> None:
        """Export the newest model, unless the folder has it. Raise SiteProblemError if a file is in the way."""
        if newest := self._newest:
            await asyncio.to_thread(self._save, self._feed.events_so_far(), newest)

    def _save(self, events: EventLog, version: _Version) -> None:
        published = version.published
        model = f"the model of round {published.round}"
        with _writing:
            earlier = self._saved
            if version == earlier:
                return
            try:
                self._export(events, version)
            except OutputTakenError as error:
                hint = "move what is in the way, and start the site again"
                raise SiteProblemError("failed", f"{model} was not saved: {error.message}", hint=hint) from None
            except ModelExportError as error:
                log.warning("%s: %s was not saved: %s", published.run, model, error.with_hint)
                return
            finally:
                return_freed_memory()
            self._saved = version
        if earlier and earlier.published is published:
            return
        photos = str(self._data) if self._data.is_dir() else "PHOTOS"
        command = shell_line(["fedbus", "model", "predict", str(self._folder), photos, "-o", "predictions.csv"])
        log.info("%s: %s is in %s; to apply it: %s", published.run, model, self._folder, command)

    def _export(self, events: EventLog, version: _Version) -> None:
        published = version.published
        run = self._run
        manifest = run.manifest
        if not isinstance(manifest, ArtifactManifest):
            raise ModelExportError("the run has no encoder")
        form, roles = export_for_sites(manifest)
        files = [manifest.files[role].ref for role in roles]
        bus = bus_with(events, run, [run.started.artifacts, run.started.dataset, published.model, *files])

        async def write() -> None:
            async with fetched_model(bus, run.started, published.round, roles=roles) as model:
                described = replace(with_own_grey_range(model, run), own_scores=version.scores)
                write_model(described, self._folder, [form])

        asyncio.run(write())
