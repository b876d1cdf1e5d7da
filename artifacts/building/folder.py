"""Write the files of a build into an artifact folder, so that no reader finds a mix of two builds."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import (
    ENCODER_PREFIX,
    MANIFEST_FORMAT,
    MANIFEST_NAME,
    TOKENIZER,
    TRAINABLE,
    VIT_PREFIX,
    WEIGHTS_FILE,
    ArtifactFile,
    ArtifactManifest,
)
from fedbus.bus.process.digests import cached_sha256_of, sha256_of
from fedbus.bus.process.folder_locks import moving_into
from fedbus.bus.process.outputs import Output
from fedbus.data.dataset import JOURNAL_NAME, read_manifest
from fedbus.data.errors import DatasetError
from fedbus.data.tokens import TOKENIZER_NAME

_ONNX = "application/onnx"
_BYTES = "application/octet-stream"
_SAFETENSORS = "application/x-safetensors"
FILES = {
    TRAINABLE: ("trainable.f32", _BYTES),
    "training_model": ("training_model.onnx", _ONNX),
    "eval_model": ("eval_model.onnx", _ONNX),
    "checkpoint": ("checkpoint", _BYTES),
    "optimizer_model": ("optimizer_model.onnx", _ONNX),
    "prefix_model": ("prefix_model.onnx", _ONNX),
    "suffix_training_model": ("suffix_training_model.onnx", _ONNX),
    "suffix_eval_model": ("suffix_eval_model.onnx", _ONNX),
    "suffix_checkpoint": ("suffix_checkpoint", _BYTES),
    "prefix": ("prefix.onnx", _ONNX),
    "predict": ("predict.onnx", _ONNX),
    "step": ("step.onnx", _ONNX),
    "weights": (WEIGHTS_FILE, _SAFETENSORS),
    "half_prefix": ("half_prefix.onnx", _ONNX),
    "half_predict": ("half_predict.onnx", _ONNX),
    "half_step": ("half_step.onnx", _ONNX),
    VIT_PREFIX: ("vit_prefix.safetensors", _SAFETENSORS),
    ENCODER_PREFIX: ("encoder_prefix.safetensors", _SAFETENSORS),
    "exact_prefix": ("exact_prefix.onnx", _ONNX),
    "exact_weights": ("exact_weights.safetensors", _SAFETENSORS),
    TOKENIZER: (TOKENIZER_NAME, "application/json"),
}
"""File name and media type of each role.

The two `exact_` files exist only when the backbone is stored as float16 or int8. They hold it in float32, for the
build's checks and for exports of the trained model.
The `half_` files compute in float16. The `_model` files and the checkpoints are for onnxruntime's training build.
"""


def _is_in_manifest(path: Path) -> bool:
    """Return whether a file is as its manifest describes it. People copy artifacts without their receipt."""
    return _listed_in(path.with_name(MANIFEST_NAME)).get(path.name) == cached_sha256_of(path)


ARTIFACTS = Output(
    "artifacts",
    signature=r'\{\s*"version": \d+,\s*"name": "(\\.|[^"\\])*",\s*"(kind|mode)":',
    last=(MANIFEST_NAME,),
    recognises=_is_in_manifest,
)


def path_of(directory: Path, role: str) -> Path:
    """Return the path of a role's file in a folder."""
    return directory / FILES[role][0]


def describe_files(directory: Path) -> dict[str, ArtifactFile]:
    """Return manifest entries by role for the artifact files that exist in a folder."""
    return {role: describe_file(directory, role) for role in FILES if path_of(directory, role).exists()}


def describe_file(directory: Path, role: str) -> ArtifactFile:
    """Return the manifest entry for a role's file in a folder."""
    name, media_type = FILES[role]
    path = directory / name
    return ArtifactFile(path=name, size=path.stat().st_size, sha256=sha256_of(path), media_type=media_type)


def write_manifest(directory: Path, manifest: ArtifactManifest) -> None:
    """Write the manifest into a folder of `staging`."""
    (directory / MANIFEST_NAME).write_text(manifest.model_dump_json(indent=1) + "\n", encoding="utf-8")


def check_artifact_outputs(directory: Path) -> None:
    """Raise OutputTakenError for a foreign or an edited file now, and not only after a build of several minutes."""
    if directory.is_dir():
        with suppress(OSError):
            MANIFEST_FORMAT.refuse_later_json((directory / MANIFEST_NAME).read_bytes(), directory / MANIFEST_NAME)
        with moving_into(directory):
            ARTIFACTS.check(directory / MANIFEST_NAME, *_possible_files(directory))


def remove_damaged_files(directory: Path) -> None:
    """Delete the files that differ from their manifest. Call it only for a folder that people do not edit."""
    for name in _changed_files(directory):
        (directory / name).unlink()


@contextmanager
def staging(directory: Path) -> Iterator[Path]:
    """Yield a temporary folder. Its files replace those of the target when the block ends without an error.

    The block must also write the manifest. Only files of an earlier build are replaced or removed. If several builds
    write to the same target, it contains the one that ended last.

    Raises:
        ExportError: the target contains a dataset.
        OutputTakenError: the target has a foreign or an edited file with the name of an artifact file.
    """
    # A dataset also has a `manifest.json`, or a journal if its preparation has not finished. `read_manifest` reads only
    # those of datasets, so a DatasetError means that the folder is safe to use.
    for name in (MANIFEST_NAME, JOURNAL_NAME):
        with suppress(DatasetError):
            read_manifest(directory / name)
            raise ExportError(
                f"{directory} contains a dataset, which the artifacts would replace", hint="name another folder"
            )
    check_artifact_outputs(directory)
    with ARTIFACTS.staging(directory, outdated=_possible_files(directory)) as staged:
        yield staged
        # A build also writes files for its own checks.
        wanted = {staged / MANIFEST_NAME, *_possible_files(staged)}
        for path in set(filter(Path.is_file, staged.rglob("*"))) - wanted:
            path.unlink()


def _possible_files(directory: Path) -> list[Path]:
    return [directory / name for name, _ in FILES.values()]


def _changed_files(directory: Path) -> list[str]:
    """Return the names of the artifact files that differ from the folder's manifest."""
    digests = _listed_in(directory / MANIFEST_NAME)
    listed = [name for name, _ in FILES.values() if name in digests]
    present = [name for name in listed if (directory / name).is_file()]
    return [name for name in present if cached_sha256_of(directory / name) != digests[name]]


def _listed_in(path: Path) -> dict[str, str]:
    """Return the digest of each file that a manifest names. Another program's file names none."""
    try:
        files = json.loads(path.read_bytes())["files"]
        return {file["path"]: file["sha256"] for file in files.values() if file is not None}
    except OSError, ValueError, LookupError, TypeError, AttributeError:
        return {}
