"""Read new texts as the training did: a table's column, the lines of a file, or each file of a folder."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.learning.task_types.text_classification import TextClassification
from fedbus.artifacts.model_specs import TextClassifierSpec
from fedbus.data.encodings import read_beginning
from fedbus.data.errors import ImageFileError, TextError
from fedbus.data.formats.table_files import TABLE_ENDINGS, detect_format, has_table, read_table
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.preparing.text_columns import column_of_texts
from fedbus.data.preparing.text_folders import read_text_file
from fedbus.data.tokens import TOKENIZER_NAME, Tokenizer, open_tokenizer
from fedbus.data.wording import Note
from fedbus.models.prediction.examples import Example, NewExamples, PredictionError, table_rows

MAX_FILE_BYTES = 64 << 20
"""Largest file with one text. A model reads only its first few hundred words."""
_TEXTS_HINT = "name a table with a column called text, a file with a text on each line, or a folder of text files"


class _Text(NamedTuple):
    name: str
    text: str = ""
    problem: str = ""


def new_texts(
    source: Path, files: Sequence[ImageSource], graph: Path, model: TextClassifierSpec, note: Note
) -> NewExamples:
    """Return the texts for the exported model ``graph``. ``files`` are those of ``source``."""
    tokenizer = _tokenizer(graph, model)
    if source.is_dir():
        return NewExamples("file", len(files), _tokenised(map(_text_in, files), tokenizer, model))
    if _is_table(source):
        rows = _rows_of(source, note)
        return table_rows([int(row.name) for row in rows], _tokenised(rows, tokenizer, model))
    lines = _lines_of(source)
    return NewExamples("line", len(lines), _tokenised(lines, tokenizer, model))


def _is_table(path: Path) -> bool:
    """Return whether a file has columns. Sentences with blanks and commas can look like rows, so tabs must show it."""
    if not has_table(path):
        return False
    return path.suffix.lower() in TABLE_ENDINGS or detect_format(path) != "text" or b"\t" in read_beginning(path)


def _tokenizer(graph: Path, model: TextClassifierSpec) -> Tokenizer:
    file = graph.with_name(TOKENIZER_NAME)
    if not file.exists() and not model.may_take_bytes:
        raise PredictionError(f"{file} is missing", hint="copy the tokenizer of the training data there")
    return open_tokenizer(file if file.exists() else None)


def _tokenised(texts: Iterable[_Text], tokenizer: Tokenizer, model: TextClassifierSpec) -> Generator[Example]:
    task_type = TextClassification(model)
    for name, text, problem in texts:
        if problem or not text.strip():
            yield Example(name, problem=problem or "the text is empty")
            continue
        # Tables can contain halves of surrogate pairs, which are not valid UTF-8.
        tokens = tokenizer.encode_texts([text.encode("utf-8", "replace").decode()], model.tokens)
        yield Example(name, task_type.inputs(tokens)[0])


def _text_in(file: ImageSource) -> _Text:
    try:
        path = file.open()
        assert isinstance(path, Path)
        if path.stat().st_size > MAX_FILE_BYTES:
            return _Text(file.name, problem=f"more than {MAX_FILE_BYTES:,} bytes")
        decoded = read_text_file(path, encoding=None)
    except (ImageFileError, TextError) as error:
        return _Text(file.name, problem=error.message)
    return _Text(file.name, decoded.text.strip()) if decoded else _Text(file.name, problem="not a text")


def _rows_of(path: Path, note: Note) -> list[_Text]:
    table = read_table(path)
    names = list(table.columns)
    column = names[0] if len(names) == 1 else column_of_texts(table, names)
    if column is None:
        raise PredictionError(
            f"{path} does not show which column has the texts; it has {table.names}", hint=_TEXTS_HINT
        )
    for sentence in (*table.notes, f"the texts are in the column {column}"):
        note(sentence)
    texts = table.texts(column, "")
    return [_Text(str(number), text or "") for number, text in zip(table.row_numbers, texts, strict=True)]


def _lines_of(path: Path) -> list[_Text]:
    decoded = read_text_file(path, encoding=None) if path.is_file() else None
    if decoded is None:
        raise PredictionError(f"the model takes texts, but {path} has none", hint=_TEXTS_HINT)
    # Only line feeds count, as in an editor. ``splitlines`` would also split at characters within a message.
    lines = decoded.text.removesuffix("\n").split("\n")
    return [_Text(str(number), line.strip()) for number, line in enumerate(lines, 1)]
