"""List what the small distribution ``fedbus-site`` contains and requires (ADR 65).

The lists have only names. The allowed versions are those that ``pyproject.toml`` gives for ``fedbus``.
"""

from __future__ import annotations

SITE_DISTRIBUTION = "fedbus-site"

SITE_PACKAGES = (
    "cryptography",
    "httpx",
    "numpy",
    "psutil",
    "pydantic",
    "pydantic-settings",
    "rich",
    "safetensors",
    "tenacity",
    "typer",
    "websockets",
)
"""The packages that every site needs. They suffice for a site with its own code, and for a helper."""

SITE_EXTRAS = {
    "tables": ("onnx", "onnxruntime", "pandas", "python-calamine"),
    "photos": ("onnx", "onnxruntime", "pi-heif", "pillow"),
    "texts": ("onnx", "onnxruntime", "pandas", "python-calamine", "tokenizers"),
    "parquet": ("polars",),
}
"""The further packages for each kind of data."""

SERVER_ONLY = (
    "agents/aggregator/*",
    "agents/dispatcher/*",
    "agents/evaluator/*",
    "agents/gateway/*",
    "agents/labeller/*",
    "artifacts/default/*",
    "artifacts/perceptron/*",
    "data/fashion_mnist/*",
)
"""Patterns for the files of the package ``fedbus`` that sites do not get. A star also matches subfolders."""

_PACKAGE_OF_MODULE = {"PIL": "pillow", "google": "protobuf"}
"""The packages whose module has another name."""


def package_of(module: str) -> str:
    """Return the name by which pip knows the package of a module."""
    top_level = module.partition(".")[0]
    return _PACKAGE_OF_MODULE.get(top_level, top_level.replace("_", "-"))


def extras_with(package: str) -> list[str]:
    """Return the extras of ``fedbus-site`` that bring a package."""
    return [extra for extra, packages in SITE_EXTRAS.items() if package in packages]
