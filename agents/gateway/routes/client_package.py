"""Pack the npm package ``fedbus-client`` from the built dashboard.

The dashboard's build writes the package's description, types and licences to its subfolder ``package``. The scripts and
binaries stay one level up, because the dashboard needs the same binaries. ``files`` in ``package.json`` names them, and
this module collects them from both places.

A gateway accepts only clients of its own protocol version, so each serves the package itself. A page that imports it
from there trusts the gateway with all of the page's data.
"""

from __future__ import annotations

import gzip
import io
import json
import re
import tarfile
from importlib.metadata import metadata, version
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
    """Return a version of fedbus as one for npm: ``1.1.0.dev2027…+gca7a`` becomes ``1.1.0-dev2027…-gca7a``.

    npm ignores what follows a ``+``. It orders suffixes as text, which works because all times have the same length.
    The suffix has no dots, because npm rejects a part that is a number with a leading zero.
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
        if not self._manifest:
            raise _not_built(MANIFEST)
        folder = self._dashboard / FOLDER
        contents = {name: self._shared_file(name) for name in self.files if not (folder / name).exists()}
        for path in folder.rglob("*"):
            if path.is_file():
                contents[path.relative_to(folder).as_posix()] = path.read_bytes()
        manifest = self._manifest | {"version": self.version} | _address_fields()
        contents[MANIFEST] = f"{json.dumps(manifest, indent=2, ensure_ascii=False)}\n".encode()
        return contents

    def _shared_file(self, name: str) -> bytes:
        """Return a file of the dashboard. A wheel has only the compressed copies of the binaries."""
        path = self._dashboard / name
        if path.is_file():
            return path.read_bytes()
        zipped = self._dashboard / f"{name}.gz"
        if zipped.is_file():
            return gzip.decompress(zipped.read_bytes())
        raise _not_built(name)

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


def _not_built(missing: str) -> ClientNotBuiltError:
    return ClientNotBuiltError(f"{NAME} is not built: {missing} is missing", hint=missing_page_hint())


def _address_fields() -> dict[str, object]:
    """Return the fields of ``package.json`` that name the repository, if ``pyproject.toml`` had its address."""
    for entry in metadata("fedbus").get_all("Project-URL") or ():
        label, _, address = entry.partition(", ")
        if label == "Repository":
            repository = {"type": "git", "url": f"git+{address}", "directory": "browser_client/package"}
            return {"homepage": address, "repository": repository}
    return {}
