"""List what the small distribution ``fedbus-site`` contains and requires.

The lists have only names. The allowed versions and systems are those that ``pyproject.toml`` gives for ``fedbus``.

``fedbus-site`` is a second distribution, because extras can only add packages. ``fedbus`` does not depend on it,
because pip could not find it without an index. So both own the same files, and commands refuse to run if their versions
differ.
"""

from __future__ import annotations

SITE_DISTRIBUTION = "fedbus-site"

SITE_PACKAGES = (
    "certifi",
    "chardet",
    "cryptography",
    "httpx2",
    "numpy",
    "psutil",
    "pydantic",
    "pydantic-settings",
    "pywin32",
    "rich",
    "safetensors",
    "tenacity",
    "tomlkit",
    "typer",
    "websockets",
)
"""The packages that every site needs. They suffice for a site with its own code, and for a helper."""

ACCELERATOR = "openvino"
"""Passes photos faster on some processors. Only some systems get it, and a site works without it."""
_TABLES = ("flatbuffers", "onnx", "onnxruntime", "pandas", "protobuf", "python-calamine", "rapidfuzz", "threadpoolctl")
SITE_EXTRAS = {
    "tables": _TABLES,
    # Photos and texts need the same engine, and their labels can be in a table. The review page needs a server.
    "photos": ("pillow", "pillow-heif", "starlette", "uvicorn", ACCELERATOR, *_TABLES),
    "texts": ("tokenizers", *_TABLES),
    "parquet": ("polars", *_TABLES),
    "spss-stata-sas": ("pyreadstat", *_TABLES),
    "arrow": ("nanoarrow", *_TABLES),
}
"""The further packages for each kind of data."""

SERVER_ONLY = (
    "agents/aggregator/*",
    "agents/dispatcher/*",
    "agents/gateway/*",
    "agents/labeller/*",
    "coordinator/*",
    "dashboard/*",
    "demo/*",
    "experiments/*",
    "lesson/*",
    "preparing/*",
    "replays/*",
    "reports/exports/*",
    "scenario/*",
    "simulation/*",
    "system/*",
    "artifacts/building/*",
    "artifacts/default/*",
    "artifacts/ort_training/building/*",
    "artifacts/perceptron/*",
    "artifacts/sources/*",
    "artifacts/torch_engine/*",
    "bus/objects/*",
    "bus/stream/*",
    "bus/workers/*",
    "data/fashion_mnist/*",
)
"""Patterns for the files of the package ``fedbus`` that sites do not get. A star also matches subfolders."""

_OF_PYWIN32 = (
    "ntsecuritycon",
    "pywintypes",
    "win32api",
    "win32con",
    "win32file",
    "win32job",
    "win32security",
    "winerror",
)
_PACKAGE_OF_MODULE = {"PIL": "pillow", "google": "protobuf", **dict.fromkeys(_OF_PYWIN32, "pywin32")}
"""The packages whose module has another name."""


def package_of(module: str) -> str:
    """Return the name by which pip knows the package of a module."""
    top_level = module.partition(".")[0]
    return _PACKAGE_OF_MODULE.get(top_level, top_level.replace("_", "-"))


def extras_with(package: str) -> list[str]:
    """Return the extras of ``fedbus-site`` that bring a package."""
    return [extra for extra, packages in SITE_EXTRAS.items() if package in packages]
