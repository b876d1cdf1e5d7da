"""Start and stop the containers of compose.yaml in the order that Compose does."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

from docker.buildah import mounted
from docker.compose import CheckFailedError, Service, seconds
from docker.networks import connected
from docker.runc import Container

COMMAND_S = 600
"""Seconds for a service that ends by itself. The longest one watches a small run."""
POLL_S = 1


class Project:
    """The containers of some profiles. Docker would restart a service that has ended, but here that is a failure."""

    def __init__(self, containers: Mapping[str, Container]) -> None:
        self.containers = containers
        self._running: list[Container] = []

    def up(self) -> None:
        """Start all services except the operator's commands, each when those are ready that it depends on."""
        order = TopologicalSorter[str]()
        for name, container in self.containers.items():
            if container.service.get("profiles") != ["cli"]:
                order.add(name, *container.service.get("depends_on", {}))
        order.prepare()
        while order.is_active():
            starting = [self.containers[name] for name in order.get_ready()]
            for container in starting:
                container.start()
            for container in starting:
                self._until_ready(container)
                order.done(container.name)

    def stop(self) -> None:
        """Stop the services, the last one first."""
        self._check_running()
        while self._running:
            self._running.pop().stop()

    def run(self, name: str, **changes: Any) -> str:
        """Run a service to its end, like ``docker compose run``, and return its output."""
        container = self.containers[name]
        container.start(**changes)
        deadline = time.monotonic() + COMMAND_S
        while container.exit_code is None and time.monotonic() < deadline:
            self._check_running()
            time.sleep(POLL_S)
        container.wait(POLL_S)
        return container.output

    def _until_ready(self, container: Container) -> None:
        if container.service.get("restart", "no") == "no":
            container.wait(COMMAND_S)
            return
        self._running.append(container)
        if "healthcheck" in container.service:
            self._until_healthy(container)

    def _until_healthy(self, container: Container) -> None:
        """Wait until Docker would give up: after the start period, and then a number of failed checks."""
        check = container.service["healthcheck"]
        patience_s = seconds(check["start_period"]) + check["retries"] * seconds(check["interval"])
        deadline = time.monotonic() + patience_s
        while not container.succeeds(check["test"][1:], seconds(check["timeout"])):
            self._check_running()
            if time.monotonic() > deadline:
                raise CheckFailedError(f"{container.name} is not healthy:\n{container.output}")
            time.sleep(POLL_S)

    def _check_running(self) -> None:
        for container in self._running:
            if (code := container.exit_code) is not None:
                raise CheckFailedError(f"{container.name} has ended with code {code}:\n{container.output}")


@contextlib.contextmanager
def created(services: Mapping[str, Service], folder: Path) -> Iterator[Project]:
    """Create the networks and containers, and remove them at the end."""
    with contextlib.ExitStack() as stack:
        networks = stack.enter_context(connected(services))
        containers = {}
        for name, service in services.items():
            image = stack.enter_context(mounted(service["image"]))
            containers[name] = Container(name, service, image, folder, networks[name])
            stack.callback(containers[name].close)
        yield Project(containers)
