"""Errors of the data package, and the messages that its readers share.

The docstring of each error class is published under its `code`, so it addresses the person who gets the error.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from fedbus.bus.errors import FedbusError


class DatasetError(FedbusError):
    """A dataset folder is missing, malformed, or does not match its manifest. Create one with `fedbus data prepare`."""

    code = "dataset_invalid"


class DatasetIntegrityError(DatasetError):
    """A file of the dataset has changed since it was created. Create the dataset again."""

    code = "dataset_hash_mismatch"


class SourceMissingError(FedbusError):
    """Source files, or the library that reads them, are missing. The message says where to get them."""

    code = "dataset_source_missing"


class IdxError(FedbusError):
    """A file is not a valid IDX file. Download it again."""

    code = "idx_malformed"


class UserDatasetError(FedbusError):
    """The object with a user's examples is invalid or too large. Check which program published the dataset."""

    code = "shard_malformed"


class PartitionError(FedbusError):
    """The dataset has too few examples, labels or users for this partition, or the scheme does not exist.

    Use fewer users or examples, or [another scheme](../research/simulate.md#partition-data-across-users).
    """

    code = "partition_impossible"


class ImageFileError(FedbusError):
    """A file is not an image, is damaged, or is too large. It is skipped and listed."""

    code = "picture_unreadable"


class TableError(FedbusError):
    """A table is unreadable, lacks a column, or contains text where a number is needed; the message names row and
    column.

    Correct the file, or choose columns with `--label`, `--user` and `--column`.
    """

    code = "table_unusable"


class NoPlainTableError(TableError):
    """A site with `--epsilon` needs a file with one value in each cell, and the data are something else.

    Name a table, such as a CSV or an Excel file.
    """

    code = "no_plain_table"


class OtherFormatError(TableError):
    """A file no longer has the format that a site with `--epsilon` has fixed for it.

    Save it as before, or delete `.budget/formats.json` in the site's folder to fix a new format.
    """

    code = "other_format"


class TextError(FedbusError):
    """A text is unreadable or shorter than one example, a tokenizer is not a `tokenizer.json`, or `--user-pattern`
    matches no line.

    If each name is alone on its line, the pattern must match the whole line. For short texts, use a smaller `--tokens`.
    """

    code = "text_unusable"


class ArchiveError(FedbusError):
    """An archive is damaged, protected by a password or too large, or has files that would be written outside its
    folder.

    Unpack it yourself, and use the folder.
    """

    code = "archive_unusable"


class PreparationError(FedbusError):
    """The data cannot be prepared with these options, or there is none.

    The message contains the reason. Options that would have no effect are rejected too.
    """

    code = "preparation_failed"


class QuestionError(PreparationError):
    """The data can be read in several ways, and only their owner knows which one is right.

    The message shows the values in question. Add the option that the hint names, or answer the question in the
    dashboard.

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
    """A file of class names is unreadable, has fewer than two names, or is a table.

    Write one name per line, a JSON list, or the `id2label` of a model's `config.json`. For a table, pass the prepared
    dataset: `--labels DATASET_FOLDER`. Names can have up to 200 characters.
    """

    code = "class_names_invalid"


class ExchangeError(FedbusError):
    """A file of labels or data URLs is invalid.

    It must be a JSON object from image ID to text. Omit images without a label.
    """

    code = "exchange_malformed"


@contextmanager
def reading(path: Path, raised: type[FedbusError], *caught: type[Exception], hint: str = "") -> Iterator[None]:
    """Turn the exceptions `caught` of a block that reads `path` into an error of the class `raised` that names it."""
    try:
        yield
    except caught as error:
        raise raised(f"cannot read {path}: {error}", hint=hint) from error


@contextmanager
def importing(package: str, purpose: str, extra: str = "") -> Iterator[None]:
    """Raise SourceMissingError if a block cannot import a package. The hint installs it, or this extra of fedbus."""
    try:
        yield
    except ImportError as error:
        # Only errors need this module, which reads the metadata of packages.
        from fedbus.bus.process.installation import install_command, naming_extra, source_of

        source = source_of(package, f"fedbus[{extra}]" if extra else None)
        message = f"{purpose} needs the package {package}{naming_extra(source)}"
        raise SourceMissingError(message, hint=install_command(source)) from error


def incomplete_table_error(source: str, lack: str = "rows") -> TableError:
    """Return the error for a file that has no rows, or lacks another part of its format."""
    return TableError(f"{source} has no {lack}", hint="check that the file was saved completely")
