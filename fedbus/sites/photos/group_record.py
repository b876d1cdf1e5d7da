"""The stored form of a site's groups of photos: an NPZ file, in a folder or in a browser."""

from __future__ import annotations

import hashlib
import zipfile
from collections.abc import Sequence
from itertools import islice
from typing import IO, Any

import numpy as np

from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.formats import StoredFormat
from fedbus.sites.photos.grouping import KeptGroup
from fedbus.sites.photos.sketches import SKETCH_SIZE, stacked

GROUPS_FORMAT = StoredFormat("the record of the groups", 1)
_MEANS = "means_"
_OWNERS = "owners_"
"""Prefixes of two arrays for each encoder: the means, and the numbers of their groups."""
DAMAGED = (OSError, EOFError, ValueError, KeyError, NotImplementedError, zipfile.BadZipFile)
"""The exceptions for a record that cannot be read."""


def encoder_name(manifest: ArtifactManifest, width: int) -> str:
    """Return a digest of the frozen layers and their input. It depends neither on the classes nor on the engine."""
    frozen_roles = [role for role in manifest.files if "prefix" in role or role == "weights"]
    layers = [manifest.files[role].sha256 for role in sorted(frozen_roles)]
    inputs = manifest.model.model_dump_json(exclude={"classes", "parameters_total"})
    return hashlib.sha256(f"{layers} {inputs} {width}".encode()).hexdigest()


def load_groups(file: IO[bytes], source: object) -> list[KeptGroup]:
    """Return the groups in a record. Raise one of ``DAMAGED``, or a LaterFormatError that names the ``source``."""
    with np.load(file) as stored:
        GROUPS_FORMAT.refuse_later(int(stored["format"]), source)
        return _groups_in(dict(stored))


def _groups_in(arrays: dict[str, Any]) -> list[KeptGroup]:
    means: list[dict[str, Any]] = [{} for _ in arrays["sizes"]]
    for encoder in (name.removeprefix(_MEANS) for name in arrays if name.startswith(_MEANS)):
        for number, mean in zip(arrays[_OWNERS + encoder], arrays[_MEANS + encoder], strict=True):
            means[number][encoder] = mean
    if arrays["sketches"].shape[1:] != (SKETCH_SIZE,):
        raise ValueError("sketches of another size would not recognise copies")
    photos = zip(arrays["ids"].tolist(), arrays["sketches"], strict=True)
    sketches = [dict(islice(photos, count)) for count in arrays["counts"]]
    return [*map(KeptGroup, sketches, arrays["sizes"].tolist(), means, strict=True)]


def save_groups(file: IO[bytes], groups: Sequence[KeptGroup]) -> None:
    """Write a record. The groups' photos follow each other in ``ids`` and ``sketches``."""
    sketches = {name: sketch for group in groups for name, sketch in group.sketches.items()}
    # Without a type, integers would have only 32 bits in a browser.
    arrays: dict[str, Any] = {
        "format": np.int64(GROUPS_FORMAT.number),
        "ids": [*sketches],
        "sketches": stacked(sketches.values()),
        "counts": np.array([len(group.sketches) for group in groups], np.int64),
        "sizes": np.array([group.size for group in groups], np.int64),
    }
    for number, group in enumerate(groups):
        for encoder, mean in group.means.items():
            arrays.setdefault(_OWNERS + encoder, []).append(np.int64(number))
            arrays.setdefault(_MEANS + encoder, []).append(mean)
    np.savez(file, **arrays)
