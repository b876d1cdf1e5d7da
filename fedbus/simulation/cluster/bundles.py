"""Pack what a job needs on a worker of a cluster.

A bundle is a folder of files, such as a dataset or a model. It is named by its digest, so it travels only once to each
worker, in pieces. Jobs run in the folder that contains the bundles, so the digest is also the bundle's path there.
"""

from __future__ import annotations

import hashlib
import json
import pickle
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from fedbus.artifacts.manifest import MANIFEST_NAME, ArtifactManifest, load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.digests import cached_sha256_of
from fedbus.bus.process.folder_listing import files_below
from fedbus.own_code.simulated import OwnCode
from fedbus.requests.sources import RunSources
from fedbus.simulation.learners.learner import RunData
from fedbus.simulation.workers.pickling import copy_of

MAX_BYTES = 16 * 10**9
"""Largest dataset or model."""
PIECE_BYTES = 16 << 20
"""Bytes that travel at a time. Dask holds several copies of them, and kills a worker that exceeds its memory."""
_FILE_BYTES = 256
"""Bytes that each file adds to a piece for its name, so that a piece of tiny files is limited too."""
_HIDDEN_DATA = frozenset({".zarray", ".zattrs", ".zgroup", ".zmetadata"})
"""The hidden files of Zarr, without which its arrays cannot be read."""
Files = Mapping[str, Path | bytes]
"""The files of a bundle by their relative names: each as a local path, or as its content."""


class ClusterError(FedbusError):
    """The scheduler of `--cluster` cannot be reached, a worker has other software, or files cannot be sent.

    [Clusters](../research/cluster.md) explains how to start one.
    """

    code = "cluster"


class Slice(NamedTuple):
    """A part of a file in a bundle."""

    name: str
    offset: int
    size: int


class Bundles(dict[str, Files]):
    """Folders of files by their digests.

    The methods that add files return their path on a worker, or a copy of their argument that has such paths.
    """

    def add(self, files: Files) -> Path:
        """Add files by their relative names. Raise ClusterError if they are too large."""
        size = sum(map(_size_of, files.values()))
        if size > MAX_BYTES:
            raise ClusterError(
                f"data or model have {size / 1e9:,.1f} GB, and at most {MAX_BYTES // 10**9} GB travel to a worker",
                hint="keep large data on the workers, and let own code read them there",
            )
        digest = _digest_of(files)
        self[digest] = files
        return Path(digest)

    def file(self, path: Path) -> Path:
        """Add one file."""
        return self.add({path.name: path}) / path.name

    def model(self, folder: Path, manifest: ArtifactManifest) -> Path:
        """Add the artifacts of a model, without other files in their folder."""
        names = (MANIFEST_NAME, *(file.path for file in manifest.files.values()))
        return self.add({name: folder / name for name in names if (folder / name).is_file()})

    def code(self, code: OwnCode) -> OwnCode:
        """Add the user's training code as it was read, its initial weights, and the data that it loads."""
        folders = {path.parent for path in code.data.values()}
        data = {folder: self.add(_data_in(folder)) for folder in folders}
        return replace(
            code,
            source=replace(code.source, folder=self.add(code.source.files)),
            initial=self.file(code.initial) if code.initial else None,
            data={user: data[path.parent] / path.name for user, path in code.data.items()},
        )

    def sources(self, sources: RunSources) -> RunSources:
        """Add the data, the model and the code of a run."""
        if sources.datasets:
            users, held_out = (self.add(_data_in(folder)) for folder in sources.datasets)
            sources = replace(sources, users=users, held_out=held_out)
        artifacts = self.model(sources.artifacts, load_manifest(sources.artifacts, verify=False))
        code = self.code(sources.code) if sources.code else None
        return replace(sources, artifacts=artifacts, code=code)

    def data(self, data: RunData) -> RunData:
        """Add the model of a started run, and return the data to pickle with a job.

        These keep the examples in memory, but not the model's files, which travel as a bundle. Only a model with an
        ONNX graph needs one.
        """
        of_model = {file.sha256 for file in data.manifest.files.values()}
        examples = {digest: content for digest, content in data.contents.items() if digest not in of_model}
        data = replace(data, contents=examples)
        has_graph = isinstance(data.manifest, ArtifactManifest)
        return replace(data, folder=self.model(data.folder, data.graph)) if has_graph else data

    def pieces(self, digest: str) -> list[list[Slice]]:
        """Divide a bundle into at least one piece of about ``PIECE_BYTES`` or fewer."""
        pieces: list[list[Slice]] = [[]]
        filled = 0
        for name, file in sorted(self[digest].items()):
            size = _size_of(file)
            # An empty file needs a slice too.
            for offset in range(0, max(size, 1), PIECE_BYTES):
                part = Slice(name, offset, min(PIECE_BYTES, size - offset))
                if pieces[-1] and filled + part.size > PIECE_BYTES:
                    pieces.append([])
                    filled = 0
                pieces[-1].append(part)
                filled += part.size + _FILE_BYTES
        return pieces

    def packed(self, digest: str, piece: list[Slice], *, is_last: bool) -> bytes:
        """Return the contents of a piece. For the last one, raise ClusterError if a file of the bundle has changed."""
        files = self[digest]
        contents = [(part.name, part.offset, _read(files[part.name], part)) for part in piece]
        if is_last and _digest_of(files) != digest:
            raise ClusterError("the files of the data or the model have changed", hint="run the command again")
        return pickle.dumps(contents)


def _data_in(folder: Path) -> dict[str, Path]:
    """Return the files below a folder without the hidden ones, such as ``.env``, which can contain secrets."""

    def is_hidden(name: str) -> bool:
        return any(part.startswith(".") and part not in _HIDDEN_DATA for part in name.split("/"))

    return {name: path for name, path in files_below(folder).items() if not is_hidden(name)}


def _size_of(file: Path | bytes) -> int:
    return len(file) if isinstance(file, bytes) else file.stat().st_size


def _read(file: Path | bytes, part: Slice) -> bytes:
    if isinstance(file, bytes):
        return file[part.offset : part.offset + part.size]
    with file.open("rb") as opened:
        opened.seek(part.offset)
        return opened.read(part.size)


def pickled(job: object, own_part: str) -> bytes:
    """Pickle a job with the user's modules. If that fails, the error blames ``own_part``, such as "the strategy"."""
    try:
        return copy_of(job)
    except Exception as error:
        raise ClusterError(
            f"{own_part} cannot be copied to a worker: {error}",
            hint="define it at the top of a module, and let it use no open files or locks in global variables",
        ) from None


def _digest_of(files: Files) -> str:
    digests = {
        name: hashlib.sha256(file).hexdigest() if isinstance(file, bytes) else cached_sha256_of(file)
        for name, file in files.items()
    }
    return hashlib.sha256(json.dumps(digests, sort_keys=True).encode()).hexdigest()[:32]
