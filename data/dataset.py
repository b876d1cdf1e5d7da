"""Read and write dataset folders: a manifest, and the examples in files of bounded size.

Examples are images (uint8), vectors (float32) or windows of tokens (int32). The files are named
`images-00000.safetensors` and so on, or `vectors-…` or `tokens-…`. Each has one tensor of at most 64 MiB, which is
named `images`, `vectors` or `tokens`.
"""

from __future__ import annotations

import contextlib
import gc
import hashlib
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, Self, overload

import numpy as np
from numpy.typing import NDArray
from pydantic import ConfigDict, Field, ValidationError, model_validator
from safetensors.numpy import save

from fedbus.bus.formats import StoredFormat
from fedbus.bus.process.digests import sha256_of
from fedbus.bus.process.large_files import IN_MEMORY_BYTES, mapped_path
from fedbus.bus.process.outputs import Output, together, write_unlisted
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import ClassName, Frozen, Sha256
from fedbus.data.errors import DatasetError, DatasetIntegrityError, reading
from fedbus.data.findings import Finding
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing, is_none
from fedbus.data.labeller_score import LabellerScore
from fedbus.data.tables.schema import ContinuousLabel, Scaling, TableSchema, schema_file
from fedbus.data.user_dataset import FORMS, TENSOR_ERRORS, encode_blocks, form_name, tensor_views

MANIFEST_NAME = "manifest.json"
_FORMAT = StoredFormat("the manifest", 1)
USERS = "users"
HELD_OUT = "held_out"
"""Folders of two datasets that are prepared together: one to train on, one to evaluate on."""
SCHEMA_NAME = "schema.json"
"""Schema of a table, which people can read and edit. Programs read it in the manifest."""
JOURNAL_NAME = "manifest.partial.json"
"""Manifest of the images written so far by a preparation (`fedbus.data.images.writing`) that has not finished."""
DATASETS = Output(
    "dataset",
    signature=r'\{\s*"version":\s*\d+,\s*"name":',
    last=(MANIFEST_NAME,),
    recognises=lambda path: _is_unedited_schema(path),
)
_PARTS = Output("examples", signature=r'.{8}\{"(images|vectors|tokens)":')
"""They need no receipt, because the manifest has their digests."""
PART_BYTES = 64 * 1024 * 1024
"""Maximum bytes of the tensor in one file, which bounds the memory needed to read it."""
MAX_ID = 500
MAX_SOURCE = 4_000
"""Maximum characters of an example's id and of its source."""
MAX_VALUES = 1 << 20
"""Maximum number of values of a vector, and of tokens of a window."""
_BYTE_VALUES = 256
"""Size of the vocabulary of texts whose tokens are their bytes."""
UNLABELLED = -1
"""Class index of examples without a label."""
Indices = Sequence[int] | NDArray[np.integer[Any]]
_REBUILD_HINT = "build the dataset again"


class ExampleFormat(NamedTuple):
    """Form and shape of one example. `name` is `images`, `vectors` or `tokens`, as the tensor in files is called.

    `vocabulary` is the number of different token ids in texts to classify, and 0 for everything else.
    """

    name: str
    shape: tuple[int, ...]
    vocabulary: int = 0

    @property
    def dtype(self) -> np.dtype[Any]:
        """Type of the tensor."""
        return FORMS[self.name].dtype

    @property
    def nbytes(self) -> int:
        """Bytes of one example."""
        return self.dtype.itemsize * math.prod(self.shape)

    def __str__(self) -> str:
        shape = "x".join(map(str, self.shape))
        if self.vocabulary:
            if self.vocabulary == _BYTE_VALUES:
                return f"texts of up to {shape} bytes"
            return f"texts of up to {shape} tokens from a vocabulary of {self.vocabulary:,}"
        if self.name == "vectors":
            return f"vectors of {shape} values"
        if self.name == "tokens":
            return f"windows of {shape} tokens"
        return f"images of {shape}"


class ExampleEntry(Frozen):
    """One example: its unique id, the file or row that it came from, and its class and its owner (`user`) if known.

    Training rows of a table have a number for their `person`, if persons recur.
    """

    id: Annotated[str, Field(min_length=1, max_length=MAX_ID)]
    source: Annotated[str, Field(max_length=MAX_SOURCE)]
    label: str | None = None
    user: Annotated[str, Field(max_length=MAX_ID)] | None = Field(default=None, exclude_if=is_none)
    person: int | None = Field(default=None, exclude_if=is_none)


_COPY_OF = "a copy of the training photo"
"""Begins the reason of a skipped copy. Stored manifests have no other mark of one, so these words must stay."""


class SkippedEntry(Frozen):
    """A file or row that gave no example, with the reason."""

    source: Annotated[str, Field(max_length=MAX_SOURCE)]
    reason: str

    @classmethod
    def of_copy(cls, copy: str, original: str) -> SkippedEntry:
        """Return the entry of a held-out photo that is also a training photo."""
        return cls(source=copy[:MAX_SOURCE], reason=f"{_COPY_OF} {original}")

    @property
    def is_copy(self) -> bool:
        """Whether `of_copy` has made this entry."""
        return self.reason.startswith(_COPY_OF)


class DatasetPart(Frozen):
    """A file with `count` examples. The first has the index `first` in the dataset."""

    path: Annotated[str, Field(pattern=r"^(images|vectors|tokens)-[0-9]{5}\.safetensors$")]
    first: Annotated[int, Field(ge=0)]
    count: Annotated[int, Field(ge=1)]
    sha256: Sha256


class DatasetManifest(Frozen):
    """Content of a dataset folder. `classes` may be empty if no example has a label.

    The entries are in the order of the files. The form of the examples is given by exactly one field: `image`, `values`
    (length of a vector) or `tokens` (length of a window or of a text).

    The classes of windows are all tokens of the tokenizer, in the order of their ids. With `vocabulary`, the examples
    are separate texts to classify instead. `vocabulary` is the number of different token ids. Shorter texts are padded
    at their end.

    `table` is the schema of the table from which vectors were made. `grey_range` is set if images had more than 8 bits
    per pixel. `findings` are those of the check of all datasets that were prepared together, worst first.
    `labeller_score` is set if held-out photos have their true classes, and a labeller was measured against them.
    """

    model_config = ConfigDict(validate_by_name=True, serialize_by_alias=True)

    version: Literal[1] = 1
    name: Annotated[str, Field(max_length=200)]
    licence: str
    notice: str
    image: ImageFormat | None = Field(default=None, exclude_if=is_none)
    resizing: Resizing = Field(default=Resizing(), exclude_if=lambda value: value == Resizing())
    grey_range: GreyRange | None = Field(default=None, exclude_if=is_none)
    values: Annotated[int, Field(ge=1, le=MAX_VALUES)] | None = Field(default=None, exclude_if=is_none)
    tokens: Annotated[int, Field(ge=1, le=MAX_VALUES)] | None = Field(default=None, exclude_if=is_none)
    vocabulary: Annotated[int, Field(ge=2)] | None = Field(default=None, exclude_if=is_none)
    scaling: Scaling | None = Field(default=None, exclude_if=is_none)
    table: TableSchema | None = Field(default=None, exclude_if=is_none)
    findings: tuple[Finding, ...] = Field(default=(), exclude_if=lambda findings: not findings)
    labeller_score: LabellerScore | None = Field(default=None, exclude_if=is_none)
    classes: tuple[ClassName, ...]
    entries: tuple[ExampleEntry, ...] = Field(default=(), alias="images")
    skipped: tuple[SkippedEntry, ...] = ()
    parts: tuple[DatasetPart, ...] = ()

    @property
    def form(self) -> ExampleFormat:
        """Form and shape of each example."""
        if self.image is not None:
            return ExampleFormat("images", (self.image.height, self.image.width, self.image.channels))
        if self.values is not None:
            return ExampleFormat("vectors", (self.values,))
        return ExampleFormat("tokens", (self.tokens or 0,), self.vocabulary or 0)

    @property
    def has_windows(self) -> bool:
        """Whether the examples are windows of running text, which a model learns to continue."""
        return self.tokens is not None and self.vocabulary is None

    @property
    def continuous_label(self) -> ContinuousLabel | None:
        """The label if it is a regression target. The classes are then its levels."""
        return self.table.label if self.table is not None and isinstance(self.table.label, ContinuousLabel) else None

    @model_validator(mode="after")
    def _has_one_form(self) -> Self:
        if sum(form is not None for form in (self.image, self.values, self.tokens)) != 1:
            raise ValueError("exactly one of image, values and tokens must be set")
        return self

    @model_validator(mode="after")
    def _is_consistent(self) -> Self:
        if len({entry.id for entry in self.entries}) != len(self.entries):
            raise ValueError("duplicate id")
        if len(set(self.classes)) != len(self.classes):
            raise ValueError("duplicate class")
        unknown = {entry.label for entry in self.entries if entry.label is not None} - set(self.classes)
        if unknown:
            raise ValueError(f"the labels {sorted(unknown)[:3]} are not in classes")
        first = 0
        for part in self.parts:
            if part.first != first:
                raise ValueError(f"{part.path} begins at {part.first}, expected {first}")
            first += part.count
        if first != len(self.entries):
            raise ValueError(f"the parts have {first} examples, the manifest lists {len(self.entries)}")
        return self


@dataclass(frozen=True)
class Dataset:
    """An opened dataset folder. Examples are read on first use.

    Photos can have many gigabytes. `take`, `blocks`, `encoded` and `StoredImages` read only those that are needed.
    """

    directory: Path
    manifest: DatasetManifest

    def __len__(self) -> int:
        return len(self.manifest.entries)

    @cached_property
    def labels(self) -> NDArray[np.int64]:
        """Class indices int64 [n], with `UNLABELLED` for examples without a label."""
        indices = {name: index for index, name in enumerate(self.manifest.classes)}
        values = [UNLABELLED if entry.label is None else indices[entry.label] for entry in self.manifest.entries]
        return np.array(values, dtype=np.int64)

    def without_label(self, indices: Iterable[int] | None = None) -> list[str]:
        """Return the sources of the examples without a label, among all examples or those at `indices`."""
        entries = self.manifest.entries
        chosen = entries if indices is None else (entries[index] for index in indices)
        return [entry.source for entry in chosen if entry.label is None]

    @cached_property
    def examples(self) -> NDArray[Any]:
        """All examples [n, ...]. The first access reads them from the files.

        Raises DatasetError if a file cannot be read.
        """
        form = self.manifest.form
        examples = np.empty((len(self), *form.shape), form.dtype)
        for part in self.manifest.parts:
            examples[part.first : part.first + part.count] = self._mapped(part, form)
        return examples

    def take(self, indices: Indices) -> NDArray[Any]:
        """Return a copy of the examples at the indices, which are not negative. Raise as `examples`."""
        form = self.manifest.form
        chosen = np.asarray(indices, np.int64)
        # A table can have 100,000 users, and opening the files for each would take long.
        if self.manifest.image is None or len(self) * form.nbytes <= PART_BYTES:
            return np.take(self.examples, chosen, axis=0)
        taken = np.empty((len(chosen), *form.shape), form.dtype)
        numbers = np.searchsorted(self._part_starts, chosen, side="right") - 1
        for number in np.unique(numbers):
            part = self.manifest.parts[number]
            is_in_part = numbers == number
            taken[is_in_part] = self._mapped(part, form)[chosen[is_in_part] - part.first]
        return taken

    @cached_property
    def _part_starts(self) -> NDArray[np.int64]:
        return np.array([part.first for part in self.manifest.parts], np.int64)

    def blocks(self, indices: Indices, most_bytes: int = IN_MEMORY_BYTES) -> Iterator[NDArray[Any]]:
        """Yield the examples at the indices, in arrays of limited size."""
        step = max(1, most_bytes // self.manifest.form.nbytes)
        for start in range(0, len(indices), step):
            yield self.take(indices[start : start + step])

    def encoded(self, indices: Indices | None = None, *, with_labels: bool = False) -> bytes | memoryview:
        """Return all examples, or those at the indices, as the bytes of `encode_examples`. Raise as that does."""
        form = self.manifest.form
        chosen = np.arange(len(self)) if indices is None else np.asarray(indices, np.int64)
        labels = self.labels[chosen] if with_labels else None
        return encode_blocks(form.name, (len(chosen), *form.shape), self.blocks(chosen), labels)

    def thumbnails(self, side: int) -> NDArray[np.uint8]:
        """Return all images, shrunk by skipping rows and columns, so that the shorter side has about `side` pixels."""
        form = self.manifest.form
        step = max(1, min(form.shape[:2]) // side)
        # The kept lines are symmetric, so that the thumbnail of a turned image is the turned thumbnail.
        rows, columns = (np.linspace(0, size - 1, -(-size // step)).round().astype(int) for size in form.shape[:2])
        small = np.empty((len(self), len(rows), len(columns), form.shape[2]), np.uint8)
        for part in self.manifest.parts:
            small[part.first : part.first + part.count] = self._mapped(part, form)[:, rows[:, None], columns]
        return small

    @property
    def images(self) -> NDArray[np.uint8]:
        """All examples as images uint8 [n, size, size, channels].

        Raises DatasetError if the examples are not images, or a file cannot be read.
        """
        _require_images(self)
        return self.examples

    @property
    def classes(self) -> tuple[str, ...]:
        """Class names in the order of the class indices."""
        return self.manifest.classes

    def _mapped(self, part: DatasetPart, form: ExampleFormat) -> NDArray[Any]:
        path = self.directory / part.path
        with reading(path, DatasetError, OSError, *TENSOR_ERRORS, hint=_REBUILD_HINT):
            examples = tensor_views(mapped_path(path))[form.name]
        if examples.dtype != form.dtype or examples.shape != (part.count, *form.shape):
            raise DatasetError(f"{path} has {examples.dtype} {examples.shape}, which does not match the manifest")
        return examples


class StoredImages(Sequence[NDArray[np.uint8]]):
    """All images of a dataset, or those at the indices. Each is read when it is used. Raises as `Dataset.images`."""

    def __init__(self, dataset: Dataset, indices: Sequence[int] | None = None) -> None:
        _require_images(dataset)
        self._dataset = dataset
        self._indices = range(len(dataset)) if indices is None else indices

    def __len__(self) -> int:
        return len(self._indices)

    @overload
    def __getitem__(self, index: int) -> NDArray[np.uint8]: ...
    @overload
    def __getitem__(self, index: slice) -> StoredImages: ...
    def __getitem__(self, index: int | slice) -> NDArray[np.uint8] | StoredImages:
        if isinstance(index, slice):
            return StoredImages(self._dataset, self._indices[index])
        image: NDArray[np.uint8] = self._dataset.take([self._indices[index]])[0]
        return image


def _require_images(dataset: Dataset) -> None:
    if dataset.manifest.image is None:
        raise DatasetError(f"{dataset.directory} has {dataset.manifest.form}, but images are needed")


def load_dataset(directory: Path, *, verify: bool = True) -> Dataset:
    """Open a dataset folder. Raise DatasetError if its manifest is missing or malformed.

    With `verify`, also raise DatasetIntegrityError if a file is missing or does not match its SHA-256 in the manifest.
    """
    dataset = Dataset(directory, read_manifest(directory / MANIFEST_NAME))
    if verify:
        for part in dataset.manifest.parts:
            _verify(directory / part.path, part.sha256)
    return dataset


def has_intact_parts(directory: Path, manifest: DatasetManifest) -> bool:
    """Return whether a folder has all files of a manifest, unchanged."""
    try:
        for part in manifest.parts:
            _verify(directory / part.path, part.sha256)
    except DatasetIntegrityError:
        return False
    return True


def read_manifest(path: Path) -> DatasetManifest:
    """Read a manifest. Raise DatasetError if it is missing or malformed, and LaterFormatError if it is too new."""
    try:
        with _without_gc():
            return DatasetManifest.model_validate_json(path.read_bytes())
    except NotADirectoryError:
        source = path.parent
        raise DatasetError(
            f"{source} is a file, and not a folder with a dataset",
            hint=f"prepare it first: fedbus data prepare {source} -o {source.stem} --held-out 0.2",
        ) from None
    except FileNotFoundError as error:
        hint = "prepare a dataset with `fedbus data prepare SOURCE --out DIR`"
        if inside := sorted(manifest.parent for manifest in path.parent.glob(f"*/{path.name}")):
            hint = f"choose a dataset below it: {' or '.join(map(str, inside[:2]))}"
        if (users := path.parent / USERS) in inside:
            hint = f"name the folder with the users' examples: {users}"
        raise DatasetError(f"{path if path.parent.exists() else path.parent} does not exist", hint=hint) from error
    except ValidationError as error:
        _FORMAT.refuse_later_json(path.read_bytes(), path)
        raise DatasetError(f"{path} is not a dataset manifest: {describe_error(error)}") from error


@contextlib.contextmanager
def _without_gc() -> Iterator[None]:
    """Pause Python's garbage collection. It takes a third of the time of reading a manifest with 60,000 examples."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


def write_dataset(
    directory: Path, header: DatasetManifest, entries: Iterable[ExampleEntry], examples: NDArray[Any]
) -> DatasetManifest:
    """Write a dataset folder with examples [n, ...], and return its manifest.

    `header` is a manifest without entries and files. The new dataset replaces an existing one as a whole.

    The schema of a table is also written as `schema.json`.

    Raises DatasetError if the examples do not match `header` or `entries`, or if the folder has a `manifest.json` that
    is not a dataset's. Raises OutputTakenError if it would lose a foreign or an edited file.
    """
    form = header.form
    entries = tuple(entries)
    if examples.dtype != form.dtype or examples.shape != (len(entries), *form.shape):
        raise DatasetError(
            f"the {form.name} are {examples.dtype} {examples.shape}, which does not match {len(entries)} {form}"
        )
    if header.table is not None:
        DATASETS.check(directory / SCHEMA_NAME)
    with together(directory) as change:
        remove_dataset(directory)
        if (directory / MANIFEST_NAME).exists() and not change.removes(directory / MANIFEST_NAME):
            raise DatasetError(
                f"{directory / MANIFEST_NAME} exists and does not belong to a dataset", hint="write to another folder"
            )
        step = max(1, PART_BYTES // form.nbytes)
        parts = _write_parts(directory, (examples[first : first + step] for first in range(0, len(examples), step)))
        manifest = DatasetManifest.model_validate({**dict(header), "entries": entries, "parts": parts})
        if manifest.table is not None:
            DATASETS.write(directory / SCHEMA_NAME, schema_file(manifest.table, manifest.scaling).to_json())
        write_manifest(directory / MANIFEST_NAME, manifest)
    return manifest


def check_dataset_outputs(directory: Path) -> None:
    """Raise OutputTakenError if a folder has a dataset whose manifest or schema has been edited."""
    DATASETS.check(*DATASETS.written_in(directory))


def remove_dataset(directory: Path) -> bool:
    """Remove the files of a complete or incomplete dataset, and return whether there was one. Keep other files.

    Raises OutputTakenError if the manifest or the schema has been edited.
    """
    manifests = {}
    for path in (directory / MANIFEST_NAME, directory / JOURNAL_NAME):
        with contextlib.suppress(DatasetError):
            manifests[path] = read_manifest(path)
    parts = {part.path for manifest in manifests.values() for part in manifest.parts}
    # The receipt also lists what a killed removal has left without its manifest.
    others = {*manifests, *DATASETS.written_in(directory)}
    if any(manifest.table is not None for manifest in manifests.values()):
        others.add(directory / SCHEMA_NAME)
    orphans = [path for path in _PARTS.written_in(directory) if path.name not in parts]
    if others or orphans:
        with together(directory) as change:
            DATASETS.remove(*others)
            _PARTS.remove(*orphans)
            for name in parts:
                change.remove(directory, name, _PARTS, force=True)
    return bool(manifests)


def _is_unedited_schema(path: Path) -> bool:
    """Return whether a file is the schema of the manifest beside it. People copy datasets without their receipt."""
    if path.name != SCHEMA_NAME:
        return False
    try:
        manifest = read_manifest(path.with_name(MANIFEST_NAME))
    except DatasetError:
        return False
    return manifest.table is not None and path.read_bytes() == schema_file(manifest.table, manifest.scaling).to_json()


def _write_parts(directory: Path, blocks: Iterable[NDArray[Any]], *, number: int = 0) -> tuple[DatasetPart, ...]:
    """Write each block of examples to a file, numbered from `number`, and return their entries."""
    parts: list[DatasetPart] = []
    first = 0
    for block in blocks:
        parts.append(write_part(directory, number + len(parts), first, block))
        first += len(block)
    return tuple(parts)


def write_part(directory: Path, number: int, first: int, examples: NDArray[Any]) -> DatasetPart:
    """Write file `number` with examples [n, ...] and return its entry. `first` is the index of the first example."""
    name = form_name(examples)
    content = save({name: np.ascontiguousarray(examples)})
    path = f"{name}-{number:05d}.safetensors"
    with together(directory) as change:
        # A file of the dataset that is being replaced may be damaged.
        if not change.removes(directory / path):
            _PARTS.check(directory / path)
        write_unlisted(directory / path, content)
    return DatasetPart(path=path, first=first, count=len(examples), sha256=hashlib.sha256(content).hexdigest())


def write_manifest(path: Path, manifest: DatasetManifest) -> None:
    """Write a manifest atomically. Raise OutputTakenError if the old one has been edited."""
    DATASETS.write(path, _as_json(manifest))


def _as_json(manifest: DatasetManifest) -> bytes:
    return manifest.model_dump_json(indent=1).encode() + b"\n"


def _verify(path: Path, sha256: str) -> None:
    with reading(path, DatasetIntegrityError, OSError, hint=_REBUILD_HINT):
        actual = sha256_of(path)
    if actual != sha256:
        raise DatasetIntegrityError(f"{path} has SHA-256 {actual}, not {sha256} as in its manifest", hint=_REBUILD_HINT)


def write_labels(
    dataset: Dataset,
    labels: Mapping[str, str],
    classes: Sequence[str],
    *,
    drop_unlabelled: bool = False,
    labeller_score: LabellerScore | None = None,
    is_edit: bool = False,
) -> None:
    """Replace all labels in a dataset's folder. A reader sees the old dataset or the new one, also after a crash.

    Args:
        dataset: the dataset.
        labels: the new labels by id. The other examples have none.
        classes: the classes of a dataset that has none yet. Other datasets keep theirs.
        drop_unlabelled: remove the examples without a label.
        labeller_score: how a labeller does against the new labels, if these are the true classes.
        is_edit: a person has chosen the labels, so a further preparation must not replace them.

    Raises:
        DatasetError: a label is not one of the dataset's classes.
    """
    before = dataset.manifest
    entries = [entry.model_copy(update={"label": labels.get(entry.id)}) for entry in before.entries]
    kept = list(range(len(entries)))
    if drop_unlabelled:
        kept = [index for index in kept if entries[index].label is not None]
    class_names = before.classes or tuple(classes)
    if unknown := sorted(set(labels.values()) - set(class_names)):
        raise DatasetError(
            f"{dataset.directory} has no class {unknown[0]!r}", hint="label its images with the dataset's own classes"
        )
    parts = before.parts
    if len(kept) < len(entries):
        # The new files have other names, because the old manifest needs the old ones until it is replaced.
        # Their numbers continue after the highest one in names such as images-00003.safetensors.
        number = 1 + max(int(part.path.split("-")[1].split(".")[0]) for part in before.parts)
        parts = _write_parts(dataset.directory, dataset.blocks(kept), number=number)
    changed = {
        "classes": class_names,
        "entries": tuple(entries[index] for index in kept),
        "parts": parts,
        "labeller_score": labeller_score,
    }
    labelled = DatasetManifest.model_validate({**dict(before), **changed})
    write = DATASETS.edit if is_edit else DATASETS.update
    write(dataset.directory / MANIFEST_NAME, _as_json(labelled))
    for part in set(before.parts) - set(parts):
        (dataset.directory / part.path).unlink()
