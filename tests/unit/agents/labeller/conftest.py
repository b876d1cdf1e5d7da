"""The provider ``openai`` with the real client, set up to ask a server on loopback."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import numpy as np
import pytest
from numpy.typing import NDArray
from pydantic import SecretStr

from fedbus.agents.core.labels.label_file import LabelFile
from fedbus.agents.core.labels.labels import UserLabels
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller.command_context import CommandContext
from fedbus.agents.labeller.label_images import label_images
from fedbus.agents.labeller.openai_provider import openai_provider
from fedbus.agents.labeller.providers import Provider
from fedbus.agents.labeller.settings import LabellerSettings
from tests.support.builders import ANY_REF
from tests.unit.agents.labeller.label_server import LabelServer, label_server

CLASSES = ("tabby, tabby cat", "beagle", "goldfish", "school bus")


@pytest.fixture
def server() -> Iterator[LabelServer]:
    with label_server(*CLASSES) as running:
        yield running


def images(*pixels: int) -> NDArray[np.uint8]:
    """Return images [n, 4, 4, 3] whose first pixels have these values."""
    batch = np.zeros((len(pixels), 4, 4, 3), np.uint8)
    batch[:, 0, 0, 0] = pixels
    return batch


class Labelling:
    """Label images with providers that share a cache, and record the reported delays."""

    def __init__(self, server: LabelServer, folder: Path, *, classes: tuple[str, ...] = CLASSES) -> None:
        self.classes = classes
        self.descriptions: dict[str, str] = {}
        self.delays: list[tuple[str, int]] = []
        self.silences: list[str] = []
        self._server = server
        self.settings = LabellerSettings(
            cache=folder / "sub" / "labels.sqlite",
            openai_api_key=SecretStr("key-1"),
            openai_base_url=server.url,
            sees_all_images=True,
            attempts=4,
            max_backoff_s=0.02,
            request_timeout_s=5,
        )

    @asynccontextmanager
    async def provider(self, pixels: NDArray[np.uint8], **spec: object) -> AsyncIterator[Provider]:
        labelling = LabellingSpec.model_validate({"provider": "openai", "images_per_request": 2, **spec})

        async def load(_: object) -> NDArray[np.uint8]:
            return pixels

        command = CommandContext(on_delay=self._note, on_silence=self._note_silence)
        async with openai_provider(
            self.classes, labelling, self.settings, load, command, descriptions=self.descriptions
        ) as provider:
            yield provider

    async def label(self, *pixels: int, **spec: object) -> UserLabels:
        async with self.provider(images(*pixels), **spec) as provider:
            return await provider.label(UserShard(user="u", shard=ANY_REF))

    async def label_files(self, *pixels: int) -> LabelFile:
        """Label images in the same way as ``fedbus data labels run``."""
        named = {str(pixel): image for pixel, image in zip(pixels, images(*pixels), strict=True)}
        return await label_images(named, self.classes, LabellingSpec(provider="openai"), self.settings)

    def _note_silence(self, line: str) -> None:
        """Record a line if it differs from the last one."""
        if line != (self.silences[-1] if self.silences else ""):
            self.silences.append(line)

    def _note(self, delay: str) -> None:
        """Record a delay with the number of requests so far, if it differs from the last one."""
        if delay != (self.delays[-1][0] if self.delays else ""):
            self.delays.append((delay, len(self._server.requests)))


@pytest.fixture
def labelling(server: LabelServer, tmp_path: Path) -> Labelling:
    return Labelling(server, tmp_path)
