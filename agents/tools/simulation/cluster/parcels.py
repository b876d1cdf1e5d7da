"""Name the files that a job needs by their digest, so that they travel once to each worker."""

from __future__ import annotations

import hashlib
import json
import pickle
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from fedbus.agents.runtime.own_code.simulated import OwnCode
from fedbus.agents.runtime.run_control.run_sources import RunSources
from fedbus.agents.tools.simulation.learner import RunData
from fedbus.agents.tools.simulation.processes import copy_of
from fedbus.artifacts.manifest import MANIFEST_NAME, ArtifactManifest, load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import cached_sha256_of, files_below

MAX_BYTES = 16 * 10**9
"""Largest dataset or model. It passes through the memory of the caller, the scheduler and each worker."""
Files = Mapping[str, Path | bytes]


class ClusterError(FedbusError):
    """The scheduler of `--cluster` cannot be reached, a worker has other software, or files cannot be sent.

    [Clusters](guides/cluster.md) explains how to start one.
    """

    code = "cluster"


class Parcels(dict[str, Files]):
    """Folders of files by their digests. Each method adds files, and returns their place on a worker."""

    def add(self, files: Files) -> Path:
        """Add files by their relative names. Raise ClusterError if they are too large."""
        size = sum(len(it) if isinstance(it, bytes) else it.stat().st_size for it in files.values())
        if size > MAX_BYTES:
            raise ClusterError(
                f"data or model have {size / 1e9:,.1f} GB, and at most {MAX_BYTES // 10**9} GB travel to a worker",
                hint="keep large data on the workers, and let own code read them there",
            )
        self[digest := _digest_of(files)] = files
        return Path(digest)

    def file(self, path: Path) -> Path:
        """Add one file."""
        return self.add({path.name: path}) / path.name

    def model(self, folder: Path, manifest: ArtifactManifest) -> Path:
        """Add the artifacts of a model, without other files in their folder."""
        names = (MANIFEST_NAME, *(file.path for file in manifest.files.values()))
        return self.add({name: folder / name for name in names if (folder / name).is_file()})

    def code(self, code: OwnCode) -> OwnCode:
        """Add own code as it was read, its first model, and the data that it loads."""
        data = {folder: self.add(files_below(folder)) for folder in {path.parent for path in code.data.values()}}
        return replace(
            code,
            source=replace(code.source, folder=self.add(code.source.files)),
            initial=code.initial and self.file(code.initial),
            data={user: data[path.parent] / path.name for user, path in code.data.items()},
        )

    def sources(self, sources: RunSources) -> RunSources:
        """Add the data, the model and the code of a run."""
        if sources.datasets:
            users, held_out = (self.add(files_below(folder)) for folder in sources.datasets)
            sources = replace(sources, users=users, held_out=held_out)
        artifacts = self.model(sources.artifacts, load_manifest(sources.artifacts, verify=False))
        return replace(sources, artifacts=artifacts, code=sources.code and self.code(sources.code))

    def data(self, data: RunData) -> RunData:
        """Add the model of a started run. The result has the examples, and no second copy of the model."""
        of_model = {file.sha256 for file in data.manifest.files.values()}
        data = replace(data, contents={name: it for name, it in data.contents.items() if name not in of_model})
        has_graph = isinstance(data.manifest, ArtifactManifest)
        return replace(data, folder=self.model(data.folder, data.graph)) if has_graph else data

    def packed(self, digest: str) -> bytes:
        """Return the contents of a parcel. Raise ClusterError if a file has changed since it was added."""
        files = self[digest]
        contents = {name: it if isinstance(it, bytes) else it.read_bytes() for name, it in files.items()}
        if _digest_of(files) != digest:
            raise ClusterError("the files of the data or the model have changed", hint="run the command again")
        return pickle.dumps(contents)


def pickled(job: object, own_part: str) -> bytes:
    """Pickle a job with the user's modules. Raise ClusterError if its ``own_part`` cannot be copied."""
    try:
        return copy_of(job)
    except Exception as error:
        raise ClusterError(
            f"{own_part} cannot be copied to a worker: {error}",
            hint="define it at the top of a module, and let it use no open files or locks in global variables",
        ) from None


def _digest_of(files: Files) -> str:
    digests = {
        name: hashlib.sha256(it).hexdigest() if isinstance(it, bytes) else cached_sha256_of(it)
        for name, it in files.items()
    }
    return hashlib.sha256(json.dumps(digests, sort_keys=True).encode()).hexdigest()[:32]
