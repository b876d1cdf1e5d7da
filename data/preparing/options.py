"""Declare the options of preparing data.

Each field that is declared with `_option` is an option of ``fedbus data prepare`` and an argument of
``fedbus.prepare``. The dashboard can set those of `SourceOptions` for an upload, unless they name a file.

"A fraction" in the help texts is a value of ``--held-out`` such as 0.1.
"""

# `_option` returns a field, and no shared default value.
# ruff: noqa: RUF009
from __future__ import annotations

from collections.abc import Sequence
from dataclasses import MISSING, dataclass, field, fields, replace
from functools import cache
from pathlib import Path
from typing import Any, Literal, get_args, get_origin, get_type_hints

from fedbus.data.dataset import HELD_OUT, USERS
from fedbus.data.errors import PreparationError
from fedbus.data.phrases import SEE_HELP
from fedbus.data.split_defaults import MIN_USERS
from fedbus.data.splits import ROW, Split
from fedbus.data.tables.label_spellings import LabelMarks
from fedbus.data.tables.notation import Decimal
from fedbus.data.tables.table import Table
from fedbus.data.wording import OTHER_DATA

DEFAULT_TOKENS = 64
"""Default length of a window of text, in tokens."""
TEXT_OPTIONS = ("speaker", "tokenizer", "tokens", "stride", "encoding")
"""Options that have an effect on text files."""
_COMMON_OPTIONS = ("split", "latest", "read_as")
"""Options that are allowed for every source."""
_FOLDERS = "Folders of images or texts"
_TABLES = "Tables"
_TEXTS = "Texts"
"""Headings under which the command's help groups the options."""


@dataclass(frozen=True)
class Option:
    """An option of preparing data.

    Attributes:
        default_text: what happens without the option, if its default value does not show that.
        group: its heading in the help of the command.
        name: its name in Python and, with dashes, on the command line. By default, that of its field.
        alias: another flag on the command line.
        least: its smallest value on the command line. `most` is the largest.
        field_name: name of its field, which the dashboard uses too. `value_type` and `default` are those of the field.
    """

    help: str
    default_text: str
    group: str | None
    name: str = ""
    alias: str = ""
    metavar: str | None = None
    least: int | None = None
    most: int | None = None
    field_name: str = ""
    value_type: Any = None
    default: Any = None

    @property
    def flag(self) -> str:
        """Its name on the command line."""
        return f"--{self.name.replace('_', '-')}"

    @property
    def is_repeated(self) -> bool:
        """Whether it has several values."""
        return get_origin(self.value_type) is Sequence

    @property
    def is_path(self) -> bool:
        """Whether it can name a file or a folder."""
        return Path in (self.value_type, *get_args(self.value_type))

    def description(self, addition: str = "") -> str:
        """Return its help, followed by a further sentence and its default."""
        default = f"Default: {self.default_text}." if self.default_text else ""
        return " ".join(filter(None, (self.help, addition, default)))


def _option(help: str, default_text: str = "", group: str | None = None, *, default: Any = None, **more: Any) -> Any:
    """Declare a dataclass field as an option, with its help, the description of its default, and its heading.

    `default` is the field's actual default value. `more` are further attributes of `Option`.
    """
    return field(default=default, metadata={"option": Option(help, default_text, group, **more)})


@dataclass(frozen=True, kw_only=True)
class SourceOptions:
    """Options for reading a source."""

    split: Split | None = _option(
        "What is held out if the data name users or persons: whole ones, or some examples of each.",
        f"by-user with at least {MIN_USERS} users",
    )
    latest: str | None = _option(
        f"Column with dates or times, of which a fraction holds out the latest. '{ROW}' holds out the last examples of "
        "each user, or of each class if the source is sorted by class. Known persons need --split within-users.",
        metavar="COLUMN",
    )
    classes_from: int | str | None = _option(
        "Level of the folders that are the classes: 1 for those directly below the source. 1+2 joins the names on two "
        "levels.",
        "detected",
        _FOLDERS,
        metavar="LEVEL",
    )
    label: str | None = _option(
        "Column with the labels. A+B+C joins columns that each mark one class.",
        "label, class, target or y, or the only column that may be",
        _TABLES,
    )
    user: str | None = _option("Column with the user of each row, such as the patient.", group=_TABLES)
    column: Sequence[str] = _option("Column with input values.", "all that tell a model something", _TABLES, default=())
    without: Sequence[str] = _option(
        "Column to leave out, name of folders of images, or pattern of their files such as '*_mask*'.",
        group=_TABLES,
        default=(),
    )
    standardise: bool | None = _option(
        "Scale each column of numbers to mean 0 and standard deviation 1.", "yes without --artifacts", _TABLES
    )
    gap_code: Sequence[str] = _option(
        "Number that stands for a missing value: -9 in all inputs, or pressure=0 in one column.",
        group=_TABLES,
        default=(),
        metavar="[COLUMN=]NUMBER",
    )
    predict: Literal["classes", "quantity"] | None = _option(
        "Whether a model predicts one of several classes, or a number (quantity).", "the labels decide", _TABLES
    )
    label_marks: LabelMarks | None = _option(
        "Whether labels such as NA, - and ? are classes or missing values.", "the other labels decide", _TABLES
    )
    read_as: Literal["table", "text"] | None = _option(
        "Whether text files are tables, or prose to continue.", "detected", _TABLES
    )
    decimal: Decimal | None = _option("Decimal sign of the numbers.", "the one that they show", _TABLES)
    dates: Literal["day-first", "month-first"] | None = _option(
        "Order of dates such as 05/01/2024.", "the one that they show", _TABLES
    )
    last_year: int | None = _option(
        "Latest possible year of dates with two-digit years.", "they show it", _TABLES, least=1_000, most=9_999
    )
    encoding: str | None = _option("Encoding of the file, such as cp1250.", "detected", _TABLES)
    sheet: str | None = _option("Sheet of a spreadsheet.", "the longest", _TABLES)
    text: str | None = _option(
        "Column with texts. With --label, a model classifies them; else it learns to continue them.", group=_TABLES
    )
    tokens: int | None = _option(
        "Tokens per example.",
        f"{DEFAULT_TOKENS}, or for texts to classify the length that cuts few of them",
        _TEXTS,
        least=1,
        most=65_536,
    )
    stride: int | None = _option("Tokens between the starts of two examples.", "an eighth of --tokens", _TEXTS, least=1)
    tokenizer: Path | None = _option(
        "File tokenizer.json, or name of a model on the Hugging Face hub.",
        "that of --artifacts, or each byte is a token",
        _TEXTS,
        metavar="FILE|MODEL",
    )
    speaker: str | None = _option(
        "Pattern at the beginning of lines that names the user of the following text, such as '(.+):' if each speech "
        "is a paragraph below its speaker, or '([A-Z ]+):' for names in capitals. It also finds users in the names of "
        "image files, and in the cells of --user: '(.+)_' finds S10 in S10_3.",
        "each person of a chat is a user, or else each file. '' keeps a chat as it is",
        _TEXTS,
        name="user_pattern",
        metavar="REGEX",
    )
    known_classes: tuple[str, ...] = ()
    """The classes among which a labeller will choose. Only folders with their names are classes, on any level."""
    person_column: str | None = None
    """A column that only the checks of a first preparation have recognised as one of persons."""

    @property
    def day_first(self) -> bool | None:
        """Whether the day comes first in dates, if that is known."""
        return None if self.dates is None else self.dates == "day-first"

    @property
    def wants_windows(self) -> bool:
        """Whether an option asks for windows of running text, for a language model, even if the texts have classes."""
        # `--classes-from` shows that the texts are to be classified. Speakers and strides exist only in running text.
        is_text = self.read_as == "text" and self.classes_from is None
        return is_text or self.speaker is not None or self.stride is not None

    @property
    def column_names(self) -> tuple[str, ...]:
        """All names of columns among the options."""
        single = [name for name in (self.label, self.user, self.text) if name is not None]
        return (*single, *self.column, *self.without)

    def reject_except(self, allowed: Sequence[str], source: str) -> None:
        """Raise PreparationError if an option is set that has no effect on a kind of source.

        The reader of that source passes the names of the fields that it uses, and a phrase such as "a prepared dataset"
        for the message.
        """
        for name, option in options_of(SourceOptions).items():
            if getattr(self, name) and name not in (*allowed, *_COMMON_OPTIONS):
                raise PreparationError(f"{option.flag} does not apply to {source}", hint=self._hint_on(name, allowed))

    def _hint_on(self, rejected: str, allowed: Sequence[str]) -> str:
        """Return advice on an option that has no effect on the source."""
        is_read_as_text = tuple(allowed) == TEXT_OPTIONS
        if is_read_as_text and self.column_names:
            return "if it has a table, add --read-as table"
        if rejected == "label":
            return f"{SEE_HELP}; for a table with the labels of files, see {OTHER_DATA}"
        if rejected == "predict":
            return f"the labels of texts and images are classes; for scores, see {OTHER_DATA}"
        return SEE_HELP


@dataclass(frozen=True)
class Preparation(SourceOptions):
    """A request to prepare a dataset.

    Attributes:
        source: a file or folder in any supported format, also in an archive, or a table in memory.
        name: name of the dataset. By default, that of the source.
        default_share: fraction to hold out without `held_out`, unless the source has its own part for evaluation.
    """

    source: Path | Table
    out: Path = _option(
        "Folder for the dataset. A repeated command converts only new images, or all if some were removed.",
        default=MISSING,
        alias="-o",
    )
    model: Path | None = _option(
        "Folder of the model to train: training artifacts, or the output of save_pretrained. It sets the image size, "
        "the preprocessing and the classes.",
        "the default model, with the classes that occur in the data",
        name="artifacts",
        alias="--model",
    )
    held_out: float | Path | Table | None = _option(
        "Examples for evaluation: a fraction of the source such as 0.1, or another source.",
        f"the source's own test part, if it has one. --out then gets two datasets, {USERS} and {HELD_OUT}",
        metavar="FRACTION|SOURCE",
    )
    like: Path | None = _option(
        "Earlier dataset, or its file schema.json. The new one gets its columns, classes and scaling.",
        metavar="DATASET",
    )
    seed: int = _option("Random seed for the order of the examples and the choice of the test set.", default=0, least=0)
    licence: str = _option("Licence of the data.", default="unknown")
    name: str = ""
    default_share: float | None = None


@cache
def options_of(declaring: type[SourceOptions]) -> dict[str, Option]:
    """Return the options of `SourceOptions` or `Preparation` by the names of their fields, the inherited ones last."""
    types = get_type_hints(declaring)
    inherited_last = sorted(fields(declaring), key=lambda declared: declared.name not in declaring.__annotations__)
    options = {}
    for declared in inherited_last:
        if option := declared.metadata.get("option"):
            options[declared.name] = replace(
                option,
                name=option.name or declared.name,
                field_name=declared.name,
                value_type=types[declared.name],
                default=declared.default,
            )
    return options
