"""The main loop of a helper.

It asks the gateway for the runs that name it, by long polling, and starts ``follow_run`` for each. The polling and each
run have their own connection, which is opened again whenever the gateway was away.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable
from http import HTTPStatus

from fedbus.agents.helper.folder import HelperFolder, stored_runs
from fedbus.agents.helper.followed_run import NoiseSource, follow_run
from fedbus.agents.helper.gateway import connected
from fedbus.agents.runtime.address import Address, AuthorityUnusableError, GatewayUnreachableError
from fedbus.agents.runtime.connection_failures import certificate_problem
from fedbus.agents.runtime.gateway_connection import (
    FIRST_PAUSE_S,
    MAX_RUNS,
    ForeignResponseError,
    OtherVersionError,
    RequestRefusedError,
    Retries,
)
from fedbus.bus.process.logs import without_login
from fedbus.bus.process.tasks import raise_first
from fedbus.bus.schemas.values import NAME_PATTERN

MAX_REFUSALS = 6
"""Refusals of the token in a row after which the helper ends. A new token takes a second to reach the gateway."""
STANDBY_PAUSE_S = 5 * FIRST_PAUSE_S
"""Seconds between two attempts to reach the gateway while no run needs the helper."""
log = logging.getLogger(__name__)


class Helper:
    """A helper. The caller must have locked ``folder``, in which the helper stores its keys for each run.

    Args:
        find: returns the gateway's address and the helper's token. It is called for each attempt to connect.
        noise_source: only tests replace it. Everybody who knows the source can subtract the noise.
    """

    def __init__(
        self, find: Callable[[], Address], folder: HelperFolder, noise_source: NoiseSource = lambda *_: os.urandom
    ) -> None:
        self._find = find
        self._folder = folder
        self._noise_source = noise_source
        self._followed: set[str] = set()
        self._waiting: list[str] = []
        self._was_connected = False
        self._unchecked = {run for run in stored_runs(folder.path).values() if NAME_PATTERN.fullmatch(run)}
        """Runs in the folder that may have ended while the helper was off. Following them once deletes their keys."""

    async def serve(self) -> None:
        """Help in all runs that name this helper, until cancelled.

        Raises:
            RequestRefusedError: the gateway has refused the token ``MAX_REFUSALS`` times in a row.
            OtherVersionError: the gateway has another version.
            AuthorityUnusableError: the file of the certificate authority cannot be read.
        """
        try:
            async with asyncio.TaskGroup() as group:
                await self._find_runs(group)
        except BaseExceptionGroup as failures:
            raise_first(failures)

    async def _find_runs(self, group: asyncio.TaskGroup) -> None:
        """Poll the list of runs for ever, start following the new ones, and reconnect after errors."""
        retries = Retries()
        refusals = 0
        while True:
            address = self._find()
            previous = None
            url = without_login(address.url)
            try:
                async with connected(address, self._folder.name) as gateway:
                    while True:
                        listed = await gateway.runs(previous)
                        refusals = 0
                        self._was_connected = True
                        if previous is None:
                            log.info("connected to %s; waiting for runs that name the helper", url)
                        wanted = dict.fromkeys([*listed.runs, *sorted(self._unchecked)])
                        self._waiting = [run for run in wanted if run not in self._followed]
                        self._start_waiting(group)
                        if self._waiting and listed != previous:
                            log.warning(
                                "%s waits, because a helper follows %d runs at most", self._waiting[0], MAX_RUNS
                            )
                        previous = listed
                        # This limits the requests to a gateway that does not wait for a change.
                        await asyncio.sleep(FIRST_PAUSE_S)
            except (GatewayUnreachableError, RequestRefusedError) as error:
                refusals = refusals + 1 if self._is_refusal(error) else 0
                if refusals >= MAX_REFUSALS:
                    command = f"fedbus token create --role help --name {self._folder.name}"
                    error.hint = f"ask the operator for a token: {command}"
                    raise
                await retries.pause(f"cannot use {url}: {error.message}")

    def _is_refusal(self, error: RequestRefusedError | GatewayUnreachableError) -> bool:
        """Return whether an error means that the helper's token is refused.

        A ``ForeignResponseError`` comes from something other than the gateway, such as a proxy. If the address has
        worked before, the gateway is probably only restarting, so that response does not count.
        """
        if isinstance(error, ForeignResponseError) and not self._was_connected:
            return error.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
        return isinstance(error, RequestRefusedError) and error.concerns_token

    def _start_waiting(self, group: asyncio.TaskGroup) -> None:
        """Begin to follow the waiting runs, as far as ``MAX_RUNS`` allows."""
        while self._waiting and len(self._followed) < MAX_RUNS:
            run = self._waiting.pop(0)
            self._followed.add(run)
            self._unchecked.discard(run)
            group.create_task(self._follow(group, run))

    async def _follow(self, group: asyncio.TaskGroup, run: str) -> None:
        """Help in one run until it ends, across lost connections. Then let a waiting run take its turn."""
        retries = Retries(run)
        while True:
            try:
                async with connected(self._find(), self._folder.name) as gateway:
                    await follow_run(gateway, self._folder, run, self._noise_source)
                break
            except (GatewayUnreachableError, RequestRefusedError) as error:
                await retries.pause(error.message)
            except OSError as error:
                await retries.pause(f"cannot use {self._folder.path}: {error.strerror}")
        self._followed.discard(run)
        self._start_waiting(group)
        # ``follow_run`` has deleted the folder of the finished run. One that remains under the same name belongs to a
        # run that this gateway does not know, and which may still need its keys.
        for run_folder, name in stored_runs(self._folder.path).items():
            if name == run:
                log.warning(
                    "this gateway does not have the run of %s; delete that folder if the run is over", run_folder
                )


async def until_needed(address: Address, name: str) -> None:
    """Wait until it is worth starting the process of the operator's own helper.

    That is when an open run names it, or when certificates or versions have a problem, which that process reports.
    """
    while True:
        try:
            async with connected(address, name) as gateway:
                listed = await gateway.runs(None)
                while not listed.runs:
                    listed = await gateway.runs(listed)
                return
        except (GatewayUnreachableError, RequestRefusedError) as error:
            if certificate_problem(error):
                return
        except AuthorityUnusableError, OtherVersionError:
            return
        await asyncio.sleep(STANDBY_PAUSE_S)
