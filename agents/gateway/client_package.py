"""Pack the npm package ``fedbus-client`` from the built dashboard.

With this package, other websites train and use a run's model. The dashboard's build writes the package's description,
types and licences to its subfolder ``package``. The scripts and binaries stay one level up, because the dashboard needs
the same binaries. ``files`` in ``package.json`` names them, and this module collects them from both places.
"""

from __future__ import annotations

import gzip
import io
import json
import re
import tarfile
from importlib.metadata import version
from pathlib import Path

from fedbus.agents.runtime.bundled_files import missing_page_hint
from fedbus.bus.errors import FedbusError

NAME = "fedbus-client"
MANIFEST = "package.json"
FOLDER = "package"
"""The folder in the built dashboard. npm expects the same name in a tarball."""
MODIFIED_TIME = 499_162_500
"""The time of every file in the tarball. ``npm pack`` uses it too, because some tools reject the time 0."""


class ClientNotBuiltError(FedbusError):
    """The files of the package `fedbus-client` are missing.

    In a checkout, run `make setup`, and otherwise install fedbus again. `FEDBUS_GATEWAY_STATIC_DIR` must name a
    complete build of the dashboard.
    """

    code = "client_not_built"


def as_semver(python_version: str) -> str:
    """Return a version of fedbus as one for npm: ``0.2.20261221+gca7a23350`` becomes ``0.2.20261221-gca7a23350``.

    npm ignores what follows a ``+``, so it would confuse two builds of one day. The suffix has no dots, because npm
    rejects a part that is a number with a leading zero.
    """
    release = re.match(r"\d+(\.\d+){0,2}", python_version)
    numbers = release.group() if release else "0"
    suffix = re.findall(r"[0-9A-Za-z]+", python_version.removeprefix(numbers))
    major, minor, patch = [*numbers.split("."), "0", "0"][:3]
    return "-".join([f"{major}.{minor}.{patch}", *suffix])


class ClientPackage:
    """The package in a built dashboard.

    Attributes:
        files: the names in ``files`` of ``package.json``; empty if the package is not built.
    """

    def __init__(self, dashboard: Path) -> None:
        self._dashboard = dashboard
        self.version = as_semver(version("fedbus"))
        self.tarball_name = f"{NAME}-{self.version}.tgz"
        manifest = dashboard / FOLDER / MANIFEST
        self._manifest = json.loads(manifest.read_bytes()) if manifest.is_file() else {}
        self.files: tuple[str, ...] = tuple(self._manifest.get("files", ()))

    def contents(self) -> dict[str, bytes]:
        """Return the bytes of each file by its path in the package.

        Raises:
            ClientNotBuiltError: a file is missing.
        """
        folder = self._dashboard / FOLDER
        shared = {name: self._dashboard / name for name in self.files if not (folder / name).exists()}
        missing = [name for name, path in shared.items() if not path.is_file()]
        if not self._manifest:
            missing = [MANIFEST]
        if missing:
            raise ClientNotBuiltError(f"{NAME} is not built: {missing[0]} is missing", hint=missing_page_hint())
        within = {path.relative_to(folder).as_posix(): path for path in folder.rglob("*") if path.is_file()}
        manifest = json.dumps(self._manifest | {"version": self.version}, indent=2, ensure_ascii=False)
        contents = {name: path.read_bytes() for name, path in (within | shared).items()}
        contents[MANIFEST] = f"{manifest}\n".encode()
        return contents

    def tarball(self) -> bytes:
        """Return the tarball for npm. It has no times, owners or modes of this machine, so lock files stay valid.

        Raises:
            ClientNotBuiltError: a file is missing.
        """
        packed = io.BytesIO()
        with (
            gzip.GzipFile(fileobj=packed, mode="wb", compresslevel=6, mtime=0) as zipped,
            tarfile.open(fileobj=zipped, mode="w", format=tarfile.USTAR_FORMAT) as archive,
        ):
            for name, data in sorted(self.contents().items()):
                entry = tarfile.TarInfo(f"{FOLDER}/{name}")
                entry.size = len(data)
                entry.mtime = MODIFIED_TIME
                archive.addfile(entry, io.BytesIO(data))
        return packed.getvalue()
