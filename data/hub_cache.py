"""Delete cut-off files from Hugging Face's cache. Its client would never download them again."""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from pathlib import Path

from huggingface_hub import try_to_load_from_cache
from huggingface_hub.errors import HFValidationError
from safetensors import SafetensorError, safe_open

_TAIL_BYTES = 1024
log = logging.getLogger(__name__)


def drop_damaged(model: str) -> None:
    """Delete the downloaded files of a model that no library can read. A file that somebody has edited stays."""
    # A cache can be read-only, and a name can be that of a folder. Loading the model then reports what is wrong.
    with suppress(HFValidationError, OSError):
        for file in _downloads_of(model):
            if not _is_whole(file):
                # The file is a link, except on Windows.
                file.resolve().unlink()
                file.unlink(missing_ok=True)
                log.warning("%s was damaged, and is downloaded again", file)


def _downloads_of(model: str) -> list[Path]:
    found = (try_to_load_from_cache(model, name) for name in ("config.json", "model.safetensors", "tokenizer.json"))
    snapshot = next((Path(path).parent for path in found if isinstance(path, str)), None)
    if snapshot is None:
        return []
    return [file for file in snapshot.iterdir() if file.is_file()]


def _is_whole(file: Path) -> bool:
    """Look only at a file's ends, because hashing a model takes seconds."""
    if file.suffix == ".json":
        with file.open("rb") as stream:
            stream.seek(-min(_TAIL_BYTES, file.stat().st_size), os.SEEK_END)
            return stream.read().rstrip().endswith((b"}", b"]"))
    if file.suffix == ".safetensors":
        try:
            with safe_open(file, "np"):
                pass
        except SafetensorError:
            return False
    return True
