"""Check that the README of fedbus-client shows the examples that tests run, and every error code of the package."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
README = (ROOT / "browser_client" / "package" / "README.md").read_text()
EXAMPLES = ROOT / "examples" / "any_page"


@pytest.mark.parametrize(
    "name",
    [
        "correct.html",
        "route.html",
        "learn.html",
        "join.html",
        "element.html",
        "sw.js",
        "app/AskTheModel.jsx",
        "app/visitors/vite.config.js",
    ],
)
def test_an_example_is_shown_as_it_is(name: str) -> None:
    assert (EXAMPLES / name).read_text().strip() in README


def test_the_model_and_its_command_are_shown_as_they_are() -> None:
    _, docstring, code = (EXAMPLES / "cnn.py").read_text().split('"""', 2)
    assert docstring.strip().splitlines()[-1] in README
    assert code.strip() in README


def test_every_error_code_of_the_package_is_explained() -> None:
    sources = "".join(path.read_text() for path in (ROOT / "browser_client" / "src" / "package").rglob("*.ts"))
    codes = set(re.findall(r"new (?:Fedbus|Input)Error\(\s*'(\w+)'", sources))
    assert {"options", "diverged", "origin_refused"} <= codes
    assert codes - set(re.findall(r"`(\w+)`", README.partition("## Errors")[2])) == set()
