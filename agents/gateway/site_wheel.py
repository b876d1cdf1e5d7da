"""Pack the wheel ``fedbus-site`` from the files of the installed fedbus.

The gateway serves this wheel to invited sites, and ``make release`` puts it into a release. The same version of fedbus
gives the same bytes on every machine. So a site can compare its coordinator's SHA-256 with that of the release.

Anybody who reaches a gateway can download these modules, including the operator's changes to them.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import io
import os
import re
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cached_property
from importlib.metadata import Distribution, distribution
from importlib.resources import files as package_files
from pathlib import Path, PurePosixPath

from fedbus.agents.core.client_protocol.site_wheel_info import SiteWheelInfo
from fedbus.agents.runtime.bundled_files import PAGE
from fedbus.bus.manual import is_checkout, manual_pages
from fedbus.bus.process.site_packages import SERVER_ONLY, SITE_DISTRIBUTION, SITE_EXTRAS, SITE_PACKAGES

Files = dict[str, bytes]
"""Contents by their path in the wheel."""

_STEM = SITE_DISTRIBUTION.replace("-", "_")
WHEEL_NAME = f"{_STEM}-{{version}}-py3-none-any.whl"
_SHIPPED = (
    "*.py",
    "*.pyi",
    "py.typed",
    "*/paper/style.css",
    "*/personal/NOTICE",
    "*/personal/word_lists.json.gz",
    "services/*",
)
"""Patterns for the files that may go into the wheel. It is public, and a checkout can contain users' data."""
_VIEWER = "viewer.html"
"""The template of the reports that a site writes. It has the licence notices of its scripts and of the review page."""
_REVIEW = "review.html"
_RELATIVE_URL = re.compile(r"\./([\w./-]+)")
_SHARED_FIELDS = ("License-Expression", "Keywords", "Classifier", "Project-URL", "Requires-Python")
"""The fields of the metadata that are the same as for ``fedbus``."""
_DESCRIPTION = """This is the part of fedbus that a site or a helper needs to take part in federated learning.
Add the extra for your data, such as `fedbus-site[tables]`, and run the command from your invitation.

A coordinator installs `fedbus` instead. Both contain the same modules, so install only one of them in an environment.
"""
_WHEEL_FORMAT = b"Wheel-Version: 1.0\nGenerator: fedbus\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
_UNIX = 3
"""The code in a zip file for the system whose file modes it stores."""
_READABLE_FILE = 0o100644


@dataclass(frozen=True)
class SiteWheel:
    """A packed wheel."""

    version: str
    content: bytes

    @property
    def name(self) -> str:
        """The file name, from which pip reads the version."""
        return WHEEL_NAME.format(version=self.version)

    @property
    def sha256(self) -> str:
        """The digest of the file, in hexadecimal."""
        return hashlib.sha256(self.content).hexdigest()

    @cached_property
    def info(self) -> SiteWheelInfo:
        """What an invitation states about the wheel."""
        return SiteWheelInfo(file=self.name, sha256=self.sha256)


class OfferedWheel:
    """The wheel of one gateway process, which its first use packs."""

    def __init__(self) -> None:
        self._packing = asyncio.Lock()
        self._packed: SiteWheel | None = None

    async def packed(self) -> SiteWheel:
        """Return the wheel."""
        async with self._packing:
            if self._packed is None:
                self._packed = await asyncio.to_thread(pack_site_wheel)
            return self._packed


def pack_site_wheel() -> SiteWheel:
    """Pack the modules that sites use, with metadata that requires only their packages."""
    whole = distribution("fedbus")
    package = Path(str(package_files("fedbus")))
    files = {f"fedbus/{name}": (package / name).read_bytes() for name in sorted(site_files(package))}
    for name, page in manual_pages().items():
        files[f"fedbus/manual/{name}"] = page.read_bytes()
    for name in _page_files():
        files[f"fedbus/agents/gateway/page/{name}"] = (PAGE / name).read_bytes()

    if is_checkout():
        version = _with_digest(whole.version, files)
        licence = (package.parent / "LICENSE").read_text(encoding="utf-8")
    else:
        version = whole.version
        licence = whole.read_text("licenses/LICENSE") or ""

    info = f"{_STEM}-{version}.dist-info"
    (command,) = whole.entry_points.select(group="console_scripts")
    files[f"{info}/licenses/LICENSE"] = licence.encode()
    files[f"{info}/METADATA"] = _metadata(whole, version).encode()
    files[f"{info}/WHEEL"] = _WHEEL_FORMAT
    files[f"{info}/entry_points.txt"] = f"[console_scripts]\n{command.name} = {command.value}\n".encode()
    files[f"{info}/RECORD"] = f"{_record(files)}{info}/RECORD,,\n".encode()
    return SiteWheel(version, _zipped(files))


def site_files(package: Path) -> Iterator[str]:
    """Yield the paths of the files that sites get, relative to the package."""
    for folder, subfolders, names in os.walk(package, followlinks=True):
        if "__init__.py" not in names:
            subfolders.clear()
            # The folder is not a package, so a script in it is not part of fedbus.
            names = [name for name in names if not name.endswith(".py")]
        for name in names:
            path = Path(folder, name).relative_to(package).as_posix()
            if _matches(path, _SHIPPED) and not _matches(path, SERVER_ONLY):
                yield path


def _page_files() -> list[str]:
    """Return the built files of the report and of the review page, relative to ``PAGE``."""
    # A checkout may not have built its page. A site then lacks both, as does the checkout itself.
    found = {name for name in (_VIEWER, _REVIEW) if (PAGE / name).is_file()}
    unread = found & {_REVIEW}
    while unread:
        file = PurePosixPath(unread.pop())
        urls = _RELATIVE_URL.findall((PAGE / file).read_text(encoding="utf-8"))
        linked = {str(file.parent / url) for url in urls if (PAGE / file.parent / url).is_file()}
        unread |= linked - found
        found |= linked
    return sorted(found)


def _matches(path: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(path, pattern) for pattern in patterns)


def _with_digest(version: str, files: Files) -> str:
    """Add a digest of the files to the version of a checkout.

    That version stays the same when the files change, and pip would skip a wheel whose version is installed.
    """
    digest = hashlib.sha256(_record(files).encode()).hexdigest()[:8]
    separator = "." if "+" in version else "+"
    return f"{version}{separator}files{digest}"


def _metadata(whole: Distribution, version: str) -> str:
    lines = [
        "Metadata-Version: 2.4",
        f"Name: {SITE_DISTRIBUTION}",
        f"Version: {version}",
        "Summary: The small install of fedbus, for sites that train on their own data",
        "Description-Content-Type: text/markdown",
        "License-File: LICENSE",
        "Classifier: Operating System :: Microsoft :: Windows",
    ]
    for field in _SHARED_FIELDS:
        lines += [f"{field}: {value}" for value in whole.metadata.get_all(field) or ()]

    requirements = _requirements_by_name(whole)
    # After `git pull`, the metadata of an editable install can lack a new package.
    lines += [f"Requires-Dist: {requirements.get(name, name)}" for name in SITE_PACKAGES]
    for extra, names in SITE_EXTRAS.items():
        lines.append(f"Provides-Extra: {extra}")
        lines += [f"Requires-Dist: {_in_extra(requirements.get(name, name), extra)}" for name in names]
    return "\n".join([*lines, "", _DESCRIPTION])


def _in_extra(requirement: str, extra: str) -> str:
    """Return a requirement that holds only for an extra. It keeps its condition on the system."""
    package, _, condition = requirement.partition("; ")
    return f'{package}; ({condition}) and extra == "{extra}"' if condition else f'{package}; extra == "{extra}"'


def _requirements_by_name(whole: Distribution) -> dict[str, str]:
    """Return the first requirement of fedbus for each package, such as ``numpy>=2.0``, without the name of an extra."""
    found: dict[str, str] = {}
    for requirement in whole.requires or ():
        name = re.split(r"[^\w.-]", requirement)[0]
        found.setdefault(name, requirement.partition("; extra ==")[0])
    return found


def _record(files: Files) -> str:
    """Return the lines of the wheel's file RECORD."""
    lines = []
    for path, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
        lines.append(f"{path},sha256={digest},{len(content)}\n")
    return "".join(lines)


def _zipped(files: Files) -> bytes:
    """Return a zip file with fixed times and modes. It is not compressed, because builds of zlib differ."""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.create_system = _UNIX
            entry.external_attr = _READABLE_FILE << 16
            archive.writestr(entry, content)
    return packed.getvalue()
