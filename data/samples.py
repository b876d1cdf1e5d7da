"""Sample datasets from installed files: Fashion-MNIST as vectors or PNG files, and Python's docstrings as text."""

from __future__ import annotations

import ast
import io
import platform
import sys
import sysconfig
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np
from PIL import Image

from fedbus.bus.process.outputs import Output
from fedbus.data.dataset import load_dataset
from fedbus.data.errors import SourceMissingError
from fedbus.data.examples import Examples, with_classes
from fedbus.data.fashion_mnist import DEFAULT_SOURCE, HELD_OUT, NOTICE, USERS, split_examples
from fedbus.data.formats.text_files import Texts
from fedbus.data.preparing.text_windows import hold_out_ends, windows
from fedbus.data.tokens import open_tokenizer

_TOKENS = 64
_STRIDE = 16
"""Length of a window of text, and the distance between the beginnings of two windows, in bytes."""
MIN_TEXT_LENGTH = 2_000
"""Minimum characters of a module's docstrings for the module to become a user."""
_DOCUMENTED_NODES = ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True)
class Sample:
    """A sample dataset: training examples (`users`), held-out examples, their licence and their copyright notice."""

    name: str
    licence: str
    notice: str
    users: Examples
    held_out: Examples


def fashion_vectors(source: Path = DEFAULT_SOURCE) -> Sample:
    """Return Fashion-MNIST as vectors of 784 values from 0 to 1.

    If the folder `source` exists, all 70,000 images are used. The Debian package dataset-fashion-mnist installs the
    default folder. Otherwise, the 4,000 images that come with fedbus are used.
    """
    if source.is_dir():
        parts = [split_examples(name, source) for name in ("train", "test")]
    else:
        bundled = [load_dataset(folder) for folder in (USERS, HELD_OUT)]
        parts = [Examples(dataset.images, dataset.manifest.entries, dataset.classes) for dataset in bundled]
    users, held_out = (
        replace(part, values=part.values.reshape(len(part), -1).astype(np.float32) / np.float32(255)) for part in parts
    )
    return Sample("fashion-mnist vectors", "MIT", NOTICE, users, held_out)


def python_text(library: Path | None = None) -> Sample:
    """Return the docstrings of Python's standard library as windows of bytes. Each module is a user.

    The last tenth of every module is held out. The text depends on the version of Python. Raises SourceMissingError if
    the library is installed without its sources.
    """
    texts = _docstrings(library or Path(sysconfig.get_path("stdlib")))
    if not texts:
        raise SourceMissingError("Python's standard library is installed without sources", hint="use another Python")
    tokenizer = open_tokenizer()
    users, held_out = with_classes(
        [windows(part, tokenizer, tokens=_TOKENS, stride=_STRIDE) for part in hold_out_ends(texts, 0.1)]
    )
    notice = (
        f"Docstrings of the standard library of Python {platform.python_version()}, Copyright (c) 2001 Python Software "
        "Foundation; All Rights Reserved; PSF License Version 2, https://docs.python.org/3/license.html"
    )
    return Sample("python docstrings", "PSF-2.0", notice, users, held_out)


def write_images(out: Path) -> list[Path]:
    """Write the Fashion-MNIST images that come with fedbus as PNG files, in one folder per class.

    Return two folders: the images for users, and the held-out ones. Raise OutputTakenError if another file has
    the name of an image.
    """
    folders = [out / "users", out / "held_out"]
    files = {}
    for folder, source in zip(folders, (USERS, HELD_OUT), strict=True):
        dataset = load_dataset(source)
        for entry, image in zip(dataset.manifest.entries, dataset.images, strict=True):
            png = io.BytesIO()
            Image.fromarray(image[:, :, 0]).save(png, "PNG")
            files[folder / str(entry.label) / f"{entry.id}.png"] = png.getvalue()
    Output("sample").create(out, files)
    return folders


VECTORS = "vectors"
SAMPLES = {VECTORS: fashion_vectors, "text": python_text}
"""Functions that return a sample dataset, by its name in ``fedbus data sample``."""


def _docstrings(library: Path) -> Texts:
    """Return the docstrings of the standard library by module. Of packages, only read `__init__.py`.

    Modules with fewer than `MIN_TEXT_LENGTH` characters of docstrings are left out.
    """
    texts = {}
    for name in sorted(sys.stdlib_module_names):
        file = next((file for file in (library / f"{name}.py", library / name / "__init__.py") if file.is_file()), None)
        if file is None:
            continue
        nodes = (node for node in ast.walk(ast.parse(file.read_bytes())) if isinstance(node, _DOCUMENTED_NODES))
        text = "\n\n".join(filter(None, map(ast.get_docstring, nodes)))
        if len(text) >= MIN_TEXT_LENGTH:
            texts[name] = text
    return texts
