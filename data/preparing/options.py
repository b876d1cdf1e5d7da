"""Options for reading a source of data."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from fedbus.data.errors import PreparationError
from fedbus.data.splits import Split
from fedbus.data.tables.label import LabelMarks
from fedbus.data.tables.notation import Decimal

Gaps = Literal["skip", "fill"]
Predict = Literal["classes", "quantity"]
Dates = Literal["day-first", "month-first"]
ReadAs = Literal["table", "text"]
TEXT_OPTIONS = ("speaker", "tokenizer", "tokens", "stride", "encoding")
"""Options that have an effect on text files."""
_ALWAYS = ("split", "read_as")
"""Options that are allowed for every source."""
TOKENS = 64
"""Default length of a window of text, in tokens."""


@dataclass(frozen=True)
class SourceOptions:
    """Options of ``fedbus data prepare`` for reading a source.

    `speaker` is the option ``--user-pattern``. Each other field is the option of the same name.

    Attributes:
        label: column with the labels.
        user: column with the user of each row.
        column: the only columns with input values.
        text: column with texts. With `label`, the texts are classified, and else a model learns to continue them.
        standardise: scale numbers to mean 0 and standard deviation 1. `None` means: unless they are for a given model.
        speaker: pattern of the beginning of lines that name the user of a text. If empty, chats stay as they are.
        tokenizer: file of a tokenizer, or name of a model on the Hugging Face hub. By default, each byte is a token.
        tokens: tokens of an example.
        stride: tokens between the beginnings of two windows of text, by default an eighth of `tokens`.
        without: columns to leave out, or folders of images or texts.
        gaps: whether rows with missing numbers are skipped, or get the mean of the column.
        predict: whether the label is one of several classes or a quantity. By default, its values decide.
        decimal: decimal sign of the numbers in a table.
        dates: order of dates such as 05/01/2024.
        encoding: encoding of text files, such as cp1250.
        sheet: sheet of a spreadsheet.
        classes_from: level of the folders that are the classes. 1 is the level directly below the source.
            "1+2" joins the names on two levels.
        read_as: whether a text file is a table or prose. By default, its ending and content decide.
        label_marks: whether labels such as NA, - and ? are classes, or mean that a row has no label.
        split: whether a held-out share consists of whole users. By default, it does if the data allow it.
    """

    label: str | None = None
    user: str | None = None
    column: Sequence[str] = ()
    text: str | None = None
    standardise: bool | None = None
    speaker: str | None = None
    tokenizer: Path | None = None
    tokens: int | None = None
    stride: int | None = None
    without: Sequence[str] = ()
    gaps: Gaps | None = None
    predict: Predict | None = None
    decimal: Decimal | None = None
    dates: Dates | None = None
    encoding: str | None = None
    sheet: str | None = None
    classes_from: int | str | None = None
    read_as: ReadAs | None = None
    label_marks: LabelMarks | None = None
    split: Split | None = None

    @property
    def day_first(self) -> bool | None:
        """Whether the day comes first in dates, if that is known."""
        return None if self.dates is None else self.dates == "day-first"

    @property
    def wants_windows(self) -> bool:
        """Whether an option asks for windows of text, even if the texts have classes."""
        is_text = self.read_as == "text" and self.classes_from is None
        return is_text or self.speaker is not None or self.stride is not None

    @property
    def column_names(self) -> tuple[str, ...]:
        """All names of columns among the options."""
        single = [name for name in (self.label, self.user, self.text) if name is not None]
        return (*single, *self.column, *self.without)

    def reject_except(self, allowed: Sequence[str], source: str) -> None:
        """Raise PreparationError if an option is set that has no effect on this kind of source."""
        if unused := [name for name, value in vars(self).items() if value and name not in (*allowed, *_ALWAYS)]:
            option = "user-pattern" if unused[0] == "speaker" else unused[0].replace("_", "-")
            is_text = tuple(allowed) == TEXT_OPTIONS and self.column_names
            hint = "if it has a table, add --read-as table" if is_text else "see fedbus data prepare --help"
            raise PreparationError(f"--{option} does not apply to {source}", hint=hint)
