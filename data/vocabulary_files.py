"""Convert the tokenizer of an older model, such as BERT's `vocab.txt`, into the single file that fedbus reads."""

from __future__ import annotations

import atexit
import shutil
import tempfile
from pathlib import Path

from fedbus.bus.process.installation import install_command
from fedbus.data.errors import SourceMissingError

VOCABULARIES = ("vocab.txt", "vocab.json")
"""Names of the files with the tokens of such a model. Without one, transformers makes a tokenizer that has no words."""


def converted_tokenizer(source: str) -> Path:
    """Convert the tokenizer of a folder or a model on the hub, and return a file that exists until this process ends.

    Raises SourceMissingError without the library transformers, whose own exceptions pass through.
    """
    try:
        from transformers import AutoTokenizer
    except ImportError as error:
        raise SourceMissingError(
            f"converting the tokenizer of {source} needs the library transformers",
            hint=install_command("fedbus[export]"),
        ) from error
    tokenizer = AutoTokenizer.from_pretrained(source, trust_remote_code=False)
    file = Path(tempfile.mkdtemp()) / "converted.json"
    atexit.register(shutil.rmtree, file.parent, ignore_errors=True)
    tokenizer.backend_tokenizer.save(str(file))
    return file


def download_tokenizer(name: str) -> Path:
    """Return the `tokenizer.json` of a model on the hub, or else its converted vocabulary."""
    # The library tokenizers depends on this one.
    from huggingface_hub import file_exists, hf_hub_download
    from huggingface_hub.errors import EntryNotFoundError

    try:
        return Path(hf_hub_download(name, "tokenizer.json"))
    except EntryNotFoundError:
        if not any(file_exists(name, vocabulary) for vocabulary in VOCABULARIES):
            raise
    return converted_tokenizer(name)
