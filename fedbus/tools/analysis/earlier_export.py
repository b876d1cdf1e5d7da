"""Clear a folder of the export of another model, whose files would not fit the new ones."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from fedbus.artifacts.exported import pretrained
from fedbus.artifacts.exported.model_info import MODEL_INFO
from fedbus.artifacts.exported.web_files import TOKENIZER_CONFIG, WEB_GRAPHS
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.data.tokens import TOKENIZER_NAME
from fedbus.tools.analysis.fit_tables import FIT_FILES
from fedbus.tools.analysis.model_description import EXPORT_MARK
from fedbus.tools.analysis.model_export import INFERENCE, PARAMETERS

_WEIGHTS = (pretrained.WEIGHTS, pretrained.ADAPTER_WEIGHTS, *map(str, WEB_GRAPHS.values()))
_THEIR_SETTINGS = (pretrained.CONFIG, pretrained.PROCESSOR, pretrained.ADAPTER_CONFIG, TOKENIZER_CONFIG)
"""Other programs use such names too, so these count only beside one of the ``_WEIGHTS``."""
_OTHER_FILES = (INFERENCE, PARAMETERS, MODEL_INFO, SCHEMA_NAME, TOKENIZER_NAME, *FIT_FILES)


@contextmanager
def without_other_model(out: Path, sha256: str) -> Iterator[None]:
    """Remove the files of an export whose model has another digest. Put them back if the block fails."""
    files = _files_of_other_model(out, sha256)
    if not files:
        yield
        return
    with TemporaryDirectory(prefix=".earlier-", dir=out) as aside:
        moved = {file: file.replace(Path(aside, file.name)) for file in files}
        try:
            yield
        except BaseException:
            for file, kept in moved.items():
                kept.replace(file)
            raise


def _files_of_other_model(out: Path, sha256: str) -> list[Path]:
    card = out / pretrained.CARD
    about = card.read_text(encoding="utf-8", errors="replace") if card.is_file() else ""
    if EXPORT_MARK not in about or sha256 in about:
        return []
    has_weights = any((out / name).is_file() for name in _WEIGHTS)
    names = [*_WEIGHTS, *_OTHER_FILES, *(_THEIR_SETTINGS if has_weights else ())]
    return [out / name for name in names if (out / name).is_file()]
