"""Get the objects of a client's tasks from its cache, or else download them and check their digest and size."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import re
import secrets
import time
from pathlib import Path

import httpx2

from fedbus.agents.runtime.address import Address, GatewayUnreachableError
from fedbus.agents.runtime.cache_checks import has_digest, report_damage
from fedbus.agents.runtime.connection_failures import why_unreachable
from fedbus.agents.runtime.gateway_connection import ForeignResponseError, RequestRefusedError, check_status
from fedbus.agents.runtime.machine import cache_folder
from fedbus.agents.runtime.proxy_rule import proxy_for
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.process.digests import sha256_of
from fedbus.bus.process.large_files import mapped_path
from fedbus.bus.process.private import private_folder
from fedbus.bus.process.systems import when_free
from fedbus.bus.schemas.values import Ref

READ_S = 30.0
"""Seconds without data after which a download counts as interrupted."""
MAX_IDLE_ATTEMPTS = 6
"""Attempts in a row without any new byte after which a download fails."""
RETRY_PAUSE_S = 0.1
"""Seconds before an interrupted download resumes. The pause doubles with each attempt that receives nothing."""
INLINE_BYTES = 1 << 18
"""Up to this size, reading and hashing takes less time than starting a thread for it."""
IN_MEMORY_BYTES = 8 << 20
"""Size up to which downloaded objects are also kept in memory, so that each task need not read its model again."""
MEMORY_LIMIT_BYTES = 64 << 20
"""Maximum total size of the objects in memory."""
MAX_FOLDER_BYTES = 4 << 30
"""Size of the folder above which old objects are deleted. A fully trained ViT-base has 343 MB, so about twelve fit."""
RECENT_S = 600.0
"""Seconds for which an object is kept after its last use, because another client may be about to open the file."""
EVICT_EVERY_BYTES = 64 << 20
"""Downloaded bytes between two checks of the folder's size, because listing thousands of files takes milliseconds."""
_OBJECT_NAME = re.compile(r"sha256-[0-9a-f]{64}(\.[0-9a-f]{8}\.part)?")
"""Names of cached objects, and of partial downloads that a killed client left. Other files are not deleted."""


class ClientObjects:
    """Cache of objects by digest: small ones in memory, and downloaded ones in a folder that clients can share."""

    def __init__(self, gateway: Address, folder: Path) -> None:
        self._http = httpx2.AsyncClient(
            base_url=gateway.url,
            headers=gateway.headers,
            verify=gateway.http_tls(),
            proxy=proxy_for(gateway.url),
            trust_env=False,
            timeout=httpx2.Timeout(READ_S),
        )
        self._folder = folder
        self._memory: dict[str, bytes] = {}
        self._memory_bytes = 0
        self._fetching: dict[str, asyncio.Lock] = {}
        self.downloaded_bytes = 0
        self._evict_at = 0
        """Value of ``downloaded_bytes`` at which the size of the folder is checked again."""

    async def close(self) -> None:
        """Close the connections to the gateway."""
        await self._http.aclose()

    def keep(self, data: bytes) -> None:
        """Keep an object that the gateway sent without a request. Its digest is computed here."""
        self._remember(hashlib.sha256(data).hexdigest(), data)

    async def get(self, ref: Ref) -> bytes:
        """Return the bytes of an object, from the cache or from the gateway.

        Raises:
            ObjectMissingError: the gateway does not have the object, or refuses access to it.
            ObjectCorruptError: the received bytes have another digest or are too many.
            GatewayUnreachableError: ``MAX_IDLE_ATTEMPTS`` attempts in a row received nothing.
        """
        if (in_memory := self._memory.get(ref.sha256)) is not None:
            return in_memory
        path = await self.path(ref)
        data = path.read_bytes() if ref.size <= INLINE_BYTES else await asyncio.to_thread(path.read_bytes)
        if len(data) <= IN_MEMORY_BYTES:
            self._remember(ref.sha256, data)
        return data

    async def get_large(self, ref: Ref) -> bytes | memoryview:
        """Return the same as ``get``, but map a large object instead of reading it."""
        return await self.get(ref) if ref.size <= IN_MEMORY_BYTES else mapped_path(await self.path(ref))

    def _remember(self, sha256: str, data: bytes) -> None:
        """Keep an object in memory, and drop the oldest ones while the total exceeds ``MEMORY_LIMIT_BYTES``."""
        if sha256 not in self._memory:
            self._memory[sha256] = data
            self._memory_bytes += len(data)
        while self._memory_bytes > MEMORY_LIMIT_BYTES:
            oldest = next(iter(self._memory))
            self._memory_bytes -= len(self._memory.pop(oldest))

    async def path(self, ref: Ref) -> Path:
        """Return the path of a file with the object's bytes. Raises the same errors as ``get``."""
        path = object_path(self._folder, ref)
        async with self._fetching.setdefault(ref.sha256, asyncio.Lock()):
            if not await self._is_intact(path, ref):
                await self._fetch(ref, path)
                if self.downloaded_bytes >= self._evict_at:
                    self._evict_at = self.downloaded_bytes + EVICT_EVERY_BYTES
                    await asyncio.to_thread(self._evict)
            else:
                # Mark the file as used. That fails if the folder is shared and another operating system user owns the
                # file.
                with contextlib.suppress(OSError):
                    # The time of change stays, because it tells `has_digest` that the file needs no new check.
                    os.utime(path, ns=(time.time_ns(), path.stat().st_mtime_ns))
        return path

    async def _is_intact(self, path: Path, ref: Ref) -> bool:
        """Return whether the folder has an object. Report it if its file is damaged."""
        if not path.exists():
            return False
        if ref.size <= INLINE_BYTES:
            is_intact = has_digest(path, ref.sha256)
        else:
            is_intact = await asyncio.to_thread(has_digest, path, ref.sha256)
        if not is_intact:
            report_damage(path)
        return is_intact

    def _evict(self) -> None:
        """Delete the least recently used objects until the folder holds at most ``MAX_FOLDER_BYTES``.

        Objects that were used within the last ``RECENT_S`` seconds are kept, even if the folder stays too large.
        """
        objects: list[tuple[float, int, Path]] = []
        for path in self._folder.iterdir():
            # Another client may evict at the same time.
            with contextlib.suppress(OSError):
                if _OBJECT_NAME.fullmatch(path.name):
                    status = path.stat()
                    objects.append((max(status.st_atime, status.st_mtime), status.st_size, path))
        total = sum(size for _, size, _ in objects)
        for used_at, size, path in sorted(objects):
            if total <= MAX_FOLDER_BYTES or used_at > time.time() - RECENT_S:
                break
            with contextlib.suppress(OSError):
                path.unlink()
                total -= size

    async def _fetch(self, ref: Ref, path: Path) -> None:
        """Write an object to a temporary file, check its digest, and move it to ``path``."""
        private_folder(self._folder)
        # A process id would not be unique: clients in two containers can share a cache, and both are process 1.
        part = path.with_name(f"{path.name}.{secrets.token_hex(4)}.part")
        try:
            if (pushed := self._memory.get(ref.sha256)) is not None:
                part.write_bytes(pushed)
            else:
                await self._download_with_retries(ref, part)
            digest = sha256_of(part) if ref.size <= INLINE_BYTES else await asyncio.to_thread(sha256_of, part)
            if digest != ref.sha256:
                raise ObjectCorruptError(f"the gateway sent bytes with another digest than {ref.sha256}")
            _move_into_cache(part, path)
        finally:
            part.unlink(missing_ok=True)

    async def _download_with_retries(self, ref: Ref, part: Path) -> None:
        # Count only attempts without progress, so that downloads succeed over an unreliable network.
        idle_attempts = 0
        while True:
            size_before = _size(part)
            try:
                await self._download(ref, part)
                return
            except (httpx2.HTTPError, GatewayUnreachableError) as error:
                has_advanced = _size(part) > size_before
                idle_attempts = 0 if has_advanced else idle_attempts + 1
                if idle_attempts == MAX_IDLE_ATTEMPTS:
                    raise GatewayUnreachableError(f"cannot fetch {ref.sha256}: {why_unreachable(error)}") from None
                await asyncio.sleep(RETRY_PAUSE_S * 2**idle_attempts)

    async def _download(self, ref: Ref, part: Path) -> None:
        """Request the bytes that ``part`` lacks, once."""
        offset = _size(part)
        headers = {"Range": f"bytes={offset}-"} if offset else {}
        async with self._http.stream("GET", f"/objects/{ref.sha256}", headers=headers) as response:
            try:
                await check_status(response)
            except RequestRefusedError as error:
                raise ObjectMissingError(f"the gateway refuses to send {ref.sha256} (status {error.status})") from None
            if response.headers.get("content-type", "").startswith("text/html"):
                # The gateway never sends an object as HTML, so something else has answered, such as a proxy.
                raise ForeignResponseError(response.status_code, "it is a web page")
            is_resumed = response.status_code == httpx2.codes.PARTIAL_CONTENT
            with part.open("ab" if is_resumed else "wb") as file:
                # With a chunk size, httpx2 would collect data and lose an incomplete chunk with the connection.
                async for block in response.aiter_bytes():
                    file.write(block)
                    self.downloaded_bytes += len(block)
                    if file.tell() > ref.size:
                        raise ObjectCorruptError(f"the gateway sent more than the {ref.size} bytes of {ref.sha256}")
        if _size(part) < ref.size:
            raise httpx2.ReadError("the download ended early")


def default_cache() -> Path:
    """Return the default folder of the cache, below ``XDG_CACHE_HOME`` or ``~/.cache``."""
    return cache_folder() / "objects"


def object_path(folder: Path, ref: Ref) -> Path:
    """Return the place of an object in a cache."""
    # The file is named by the digest, which is checked. ``ref.name`` is not, so with it the gateway could make one
    # cached object pass for another.
    return folder / f"sha256-{ref.sha256}"


def _move_into_cache(part: Path, path: Path) -> None:
    try:
        when_free(lambda: os.replace(part, path))
    except PermissionError:
        # Another client may have stored the same object meanwhile. Windows does not replace it while it is in use.
        if not path.exists() or _size(path) != _size(part):
            raise


def _size(path: Path) -> int:
    return path.stat().st_size if path.exists() else 0
