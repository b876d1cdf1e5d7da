"""Read users' examples where an agent runs: from the object store at the hub, or from the folder of an edge site."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from pathlib import Path

from pydantic import ValidationError

from fedbus.agents.core.schemas.edge_users import EdgeUsers
from fedbus.agents.runtime.settings import SiteSettings
from fedbus.bus.errors import FedbusError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import EventBus, get_large
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Ref, bucket_of
from fedbus.data.user_dataset import MEDIA_TYPE

EDGE_FILE = "site.json"
"""The file in the folder of an edge site that lists its users, with references to their examples."""
TRUTH_FILE = "truth.json"
"""The file beside it with the true labels."""
SEEN_BY_EDGES = (
    "Every edge site can read the labels, predictions and updates of the hub's simulated users and other edges, and "
    "the examples that the hub stores. A site's examples stay there, but updates can reveal them."
)
"""A warning for operators. The broker cannot prevent this: edges share a login, whose rights cover whole streams."""
_CHUNK_BYTES = 1 << 17


class EdgeUnknownError(FedbusError):
    """The path is not an edge site.

    `fedbus site prepare DATASET --name NAME -o FOLDER` creates one. `fedbus run start --site` needs its `site.json`.
    """

    code = "site_unknown"


def read_edge(path: Path) -> EdgeUsers:
    """Return the content of ``site.json``. ``path`` is the file or its folder.

    Raises:
        EdgeUnknownError: the file is missing or malformed.
    """
    file = path / EDGE_FILE if path.is_dir() else path
    hint = "create it at the site: fedbus site prepare DATASET --name NAME -o FOLDER"
    try:
        return EdgeUsers.model_validate_json(file.read_bytes())
    except OSError as error:
        raise EdgeUnknownError(f"{file} cannot be read: {error.strerror}", hint=hint) from None
    except ValidationError as error:
        raise EdgeUnknownError(f"{file} is not a valid site file: {describe_error(error)}", hint=hint) from None


@dataclass(frozen=True)
class Location:
    """The hub, or an edge site with its name and its folder. The hub has no name."""

    edge: str = ""
    folder: Path = Path()

    @staticmethod
    def here() -> Location:
        """Return the location of this process, from ``FEDBUS_SITE_FOLDER``.

        Raises:
            EdgeUnknownError: the folder has no valid ``site.json``.
        """
        folder = SiteSettings().folder
        return Location() if folder is None else Location(read_edge(folder).site, folder)

    def consumer(self, role: str) -> str:
        """Return the name of this role's durable consumer. Each location has its own, so that each reads all events."""
        return f"{role}-{self.edge}" if self.edge else role

    def has(self, ref: Ref | None) -> bool:
        """Return whether these examples belong to this location.

        ``ref`` is None for a user whose examples stay on its own client. The hub is responsible for such users.
        """
        return (ref.edge if ref else "") == self.edge

    def find(self, sha256: str) -> Ref | None:
        """Return the reference to examples in the edge's folder, or None if they are not there or this is the hub."""
        path = self.folder / f"sha256-{sha256}"
        if not self.edge or not path.is_file():
            return None
        return edge_ref(self.edge, sha256, path.stat().st_size)

    async def examples(self, bus: EventBus, ref: Ref) -> bytes | memoryview:
        """Return a user's examples after checking their digest.

        Raises:
            ObjectMissingError: they are not at this location.
            ObjectCorruptError: they were changed.
        """
        if not self.edge:
            return await get_large(bus.objects, ref)
        path = self._path(ref)
        data = await asyncio.to_thread(path.read_bytes)
        if hashlib.sha256(data).hexdigest() != ref.sha256:
            raise ObjectCorruptError(f"{path} was changed", hint="create it again: fedbus site prepare")
        return data

    def check(self, ref: Ref) -> None:
        """Check that an edge has these examples. At the hub, do nothing, because they are in the object store.

        Raises:
            ObjectMissingError: the edge does not have them.
        """
        if self.edge:
            self._path(ref)

    def _path(self, ref: Ref) -> Path:
        path = self.folder / ref.name
        if not path.is_file():
            raise ObjectMissingError(
                f"site {self.edge} has no examples {ref.name}",
                hint="start the run with the newest site.json of this site, or prepare the same examples again",
            )
        return path

    async def stream(self, ref: Ref, *, start: int, end: int) -> AsyncGenerator[bytes]:
        """Yield the bytes from ``start`` up to ``end`` of an edge's examples in chunks, without checking their digest.

        Raises:
            ObjectMissingError: the edge does not have them.
        """
        with self._path(ref).open("rb") as file:
            file.seek(start)
            while start < end and (chunk := await asyncio.to_thread(file.read, min(_CHUNK_BYTES, end - start))):
                start += len(chunk)
                yield chunk


def edge_ref(edge: str, sha256: str, size: int) -> Ref:
    """Return the reference to examples in the folder of an edge."""
    return Ref(bucket=bucket_of(edge), name=f"sha256-{sha256}", size=size, sha256=sha256, media_type=MEDIA_TYPE)
