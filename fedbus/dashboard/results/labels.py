"""Serve the labels of a run: its label list for the review page, and its true classes."""

from __future__ import annotations

import asyncio
import logging

from starlette.requests import Request
from starlette.responses import Response

from fedbus.agents.core.schemas.events import ImagesLabelled
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.escapes import escaped
from fedbus.bus.interface import JSON_TYPE, EventBus
from fedbus.bus.schemas.subjects import filter_of
from fedbus.labels.errors import LabelListError
from fedbus.labels.from_run import list_labels, list_of_run
from fedbus.labels.label_list import LabelList
from fedbus.labels.routes import get_review, get_thumbnail, post_corrections
from fedbus.labels.server import HOST
from fedbus.runs.lookup import find_run
from fedbus.runs.truth import read_truth

log = logging.getLogger(__name__)
_LOWEST_RANDOM_PORT = 10_000
"""A person has chosen a lower port for the gateway, and may need it again."""


class RunLabels:
    """The endpoints. They raise the errors of ``find_run``, and LabelListError for a run without labelled photos."""

    def __init__(self, bus: EventBus) -> None:
        self._bus = bus
        self._turn = asyncio.Lock()
        self._lists: dict[str, LabelList] = {}
        """The list of each run that was opened, so that a thumbnail needs no request to the broker."""
        self._listed_sequence = 0
        """The stream sequence of the newest labels that were last written into a list."""

    async def review(self, request: Request) -> Response:
        """Write the run's labels into its list if there are new ones, and respond with the list."""
        async with self._turn:
            started = await find_run(self._bus, request.path_params["run"])
            self._lists.pop(started.run, None)
            labels = await self._list(request)
            newest = await self._bus.newest(filter_of(ImagesLabelled, run=started.run))
            if newest is None:
                raise LabelListError("no photo of this run has a label yet", hint="reload this page in a moment")
            if newest.sequence != self._listed_sequence or not labels.store_path.is_file():
                try:
                    await list_labels(self._bus, started, lambda sentence: log.info("%s", escaped(sentence)))
                except ObjectMissingError as error:
                    raise LabelListError("the photos of this run were deleted", hint="review a later run") from error
                self._listed_sequence = newest.sequence
        await asyncio.to_thread(_remember_port, labels, request)
        return await get_review(labels, request)

    async def correct(self, request: Request) -> Response:
        """Store corrections."""
        return await post_corrections(await self._list(request), request)

    async def thumbnail(self, request: Request) -> Response:
        """Respond with a photo."""
        return await get_thumbnail(await self._list(request), request)

    async def _list(self, request: Request) -> LabelList:
        run = request.path_params["run"]
        if run not in self._lists:
            found = await list_of_run(self._bus, await find_run(self._bus, run))
            if found is None:
                hint = "only runs in which a labeller labels photos have one; start an older run again"
                raise LabelListError(f"the run {run} has no list of labels", hint=hint)
            self._lists[run] = found.labels
        return self._lists[run]


def _remember_port(labels: LabelList, request: Request) -> None:
    """Let ``data labels review`` continue on the port of a demo, where the browser has its unsaved labels."""
    port = request.url.port or 0
    if request.url.hostname == HOST and port >= _LOWEST_RANDOM_PORT:
        with labels.opened() as store:
            store.set_port(port)


async def serve_truth(bus: EventBus, request: Request) -> Response:
    """Serve the true classes, by which the dashboard marks labels that are wrong on purpose. Raise as ``find_run``."""
    started = await find_run(bus, request.path_params["run"])
    return Response(await read_truth(bus, started), media_type=JSON_TYPE)
