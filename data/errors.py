"""Errors of the data package, and the messages that its readers share."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from fedbus.bus.errors import FedbusError


class DatasetError(FedbusError):
    """A dataset folder is missing, malformed or does not match its manifest."""

    code = "dataset_invalid"


class DatasetIntegrityError(DatasetError):
    """A file of a dataset folder is missing or does not match the SHA-256 in the manifest."""

    code = "dataset_hash_mismatch"


class SourceMissingError(FedbusError):
    """Files or a package needed to read a dataset are not installed."""

    code = "dataset_source_missing"


class IdxError(FedbusError):
    """A file is not a well-formed IDX file of the expected rank."""

    code = "idx_malformed"


class UserDatasetError(FedbusError):
    """The bytes of a user dataset are malformed or exceed the limits."""

    code = "shard_malformed"


class PartitionError(FedbusError):
    """The partition scheme is unknown or malformed, or needs more examples, labels or owners than the dataset has."""

    code = "partition_impossible"


class ImageFileError(FedbusError):
    """A file cannot be used as an image, for example because it is damaged or too large to decode."""

    code = "picture_unreadable"


class TableError(FedbusError):
    """A CSV or NPZ file or a folder saved by `datasets` cannot be read, or lacks a column or values."""

    code = "table_unusable"


class TextError(FedbusError):
    """A text or its tokenizer cannot be read, or the text is too short for one example."""

    code = "text_unusable"


class ArchiveError(FedbusError):
    """A ZIP or tar file is damaged, encrypted or too large, or would write outside its folder."""

    code = "archive_unusable"


class PreparationError(FedbusError):
    """Data cannot be prepared with the given options."""

    code = "preparation_failed"


class QuestionError(PreparationError):
    """The data can be read in several ways, and only their owner knows which one is right.

    Args:
        message: the cause, with the values that show it.
        hint: the option of `fedbus data prepare` that decides, with an example.
        option: name of the option, without dashes.
        choices: the possible values of the option, the most likely one first. They may be incomplete.
    """

    code = "data_ambiguous"

    def __init__(self, message: str, *, hint: str, option: str, choices: tuple[str, ...] = ()) -> None:
        super().__init__(message, hint=hint)
        self.option = option
        self.choices = choices


class ClassNamesError(FedbusError):
    """A file of class names cannot be read, is a table or has fewer than two classes, or a name is too long."""

    code = "class_names_invalid"


class ExchangeError(FedbusError):
    """A JSON file of images or labels is malformed or cannot be read, or there are labels without an image."""

    code = "exchange_malformed"


@contextmanager
def reading(path: Path, raised: type[FedbusError], *caught: type[Exception], hint: str = "") -> Iterator[None]:
    """Raise `raised`, with the path and the cause, for the exceptions `caught` of a block that reads a file."""
    try:
        yield
    except caught as error:
        raise raised(f"cannot read {path}: {error}", hint=hint) from error


@contextmanager
def importing(package: str, purpose: str, extra: str) -> Iterator[None]:
    """Raise SourceMissingError if a block cannot import a package. The hint installs this extra of fedbus."""
    try:
        yield
    except ImportError as error:
        # Only errors need this module, which reads the metadata of packages.
        from fedbus.bus.process.installation import install_command

        raise SourceMissingError(f"{purpose} needs {package}", hint=install_command(f"fedbus[{extra}]")) from error


def incomplete_table(source: str, lack: str = "rows") -> TableError:
    """Return the error for a file that has no rows, or lacks another part of its format."""
    return TableError(f"{source} has no {lack}", hint="check that the file was saved completely")
