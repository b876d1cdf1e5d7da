"""Give a site's worker threads the stored objects of a run, such as its models and the settings of its tasks.

A site trains and reads in threads, but downloads in the event loop. This module connects the two.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path

from pydantic import BaseModel

from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.agents.runtime.gateway_connection import patiently
from fedbus.bus.errors import ObjectCorruptError
from fedbus.bus.schemas.values import Ref
from fedbus.sites.following.context import SiteContext
from fedbus.sites.learner import parsing


class ObjectDownloader:
    """Downloads objects for threads. Create it in the event loop, but never call it there, because it would deadlock.

    Args:
        check: is called before each attempt to download. It raises an error to end the wait.
    """

    def __init__(self, site: SiteContext, check: Callable[[], None]) -> None:
        self._site = site
        self._check = check
        self._loop = asyncio.get_running_loop()

    def document[M: BaseModel](self, kind: type[M], ref: Ref) -> M:
        """Parse a JSON object. An unknown field raises SiteProblemError, because it could change the training."""
        with parsing(f"this site cannot read the run's {kind.__name__}"):
            return kind.model_validate_json(self.file_of(ref).read_bytes())

    def file_of(self, ref: Ref) -> Path:
        """Return the local file with an object. This blocks for as long as the gateway is unreachable."""
        download = patiently(partial(self._download, ref))
        return asyncio.run_coroutine_threadsafe(download, self._loop).result()

    async def _download(self, ref: Ref) -> Path:
        self._check()
        try:
            return await self._site.objects.path(ref)
        except ObjectCorruptError as error:
            # The gateway only sends bytes that match their digest, so a proxy must have replaced them. This error makes
            # ``patiently`` try again, as after an outage.
            raise GatewayUnreachableError(error.message) from None
