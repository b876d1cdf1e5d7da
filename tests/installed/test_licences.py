"""Everything that contains the code or data of others carries their licence notices."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from fedbus.reports.write import render_html
from tests.installed.conftest import ROOT, site_packages
from tests.installed.test_wheel import distribution

CLIENT = ROOT / "browser_client"
NOTICES = "THIRD_PARTY_LICENSES.md"
ORT_PACKAGES = ("onnxruntime-web", "onnxruntime-web-training")
BUILD_TOOLS = {"typescript", "vite"}
"""The page cannot be built without these dependencies, but contains at most a part of them."""
INDIRECT = ("@hpke/common", "assemblyscript", "eventsource-parser", "rolldown")
"""Libraries that come with a dependency, and tools that add code of their own."""


@pytest.fixture(scope="module")
def page(environment: Path) -> Path:
    return site_packages(environment) / "fedbus" / "agents" / "gateway" / "page"


@pytest.fixture(scope="module")
def declared(environment: Path) -> str:
    """The text of all licence files that the wheel's metadata names."""
    installed = distribution(environment)
    return "\n".join(installed.read_text(f"licenses/{name}") for name in installed.metadata.get_all("License-File"))


def licence_texts(library: str) -> list[str]:
    folder = CLIENT / "node_modules" / library
    files = list(folder.glob("LICENSE*"))
    if library in ORT_PACKAGES:
        version = json.loads((folder / "package.json").read_text())["version"]
        files = [CLIENT / "licenses" / f"{name}.txt" for name in ("onnxruntime", f"onnxruntime-{version}", "musl")]
    if library == "pyodide":
        files = [CLIENT / "licenses" / f"{name}.txt" for name in ("pyodide", "python", "musl")]
    assert files
    return [file.read_text().strip() for file in files]


def lacking(notices: str, *libraries: str) -> set[str]:
    return {library for library in libraries for text in licence_texts(library) if text not in notices}


def test_the_dashboard_and_the_wheel_have_the_licence_of_each_dependency(page: Path, declared: str) -> None:
    dependencies = json.loads((CLIENT / "package.json").read_text())["dependencies"].keys() - BUILD_TOOLS
    assert lacking((page / NOTICES).read_text(), *dependencies, *INDIRECT) == set()
    assert lacking(declared, *dependencies, *INDIRECT) == set(), "run `make generate`"


def test_the_wheel_declares_the_packages_of_python_in_a_tab(declared: str) -> None:
    pinned = re.findall(r"^(\S+)==(\S+)", (CLIENT / "python" / "requirements.txt").read_text(), re.MULTILINE)
    titles = [f"## {name.replace('-', '_')} {version} (wheel)" for name, version in pinned]
    assert titles
    assert [title for title in titles if title not in declared] == [], "run `make generate`"


@pytest.mark.parametrize("file", [NOTICES, f"package/{NOTICES}", "viewer.html", "kept.html"])
def test_the_wheel_declares_all_that_the_bundler_has_found(page: Path, declared: str, file: str) -> None:
    titles = re.findall(r"^## \S+ \d\S+ \(.+\)$", (page / file).read_text(), re.MULTILINE)
    assert titles
    assert [title for title in titles if title not in declared] == [], "run `make generate`"


def test_files_that_are_passed_on_alone_have_their_own_notices(page: Path) -> None:
    report = render_html((page / "viewer.html").read_text(), "a run", [])
    assert lacking(report, "preact", "uplot", "uqr", "eventsource") == set()
    assert lacking((page / "kept.html").read_text(), "preact", "onnxruntime-web") == set()
    in_package = ("@hpke/core", "@huggingface/tokenizers", "assemblyscript", "fflate", "onnxruntime-web")
    assert lacking((page / "package" / NOTICES).read_text(), *in_package) == set()


def test_the_wheel_declares_the_notice_of_the_sample(declared: str) -> None:
    assert (ROOT / "data" / "fashion_mnist" / "NOTICE").read_text() in declared


def test_the_dashboard_has_no_fonts_or_pictures_that_would_need_a_notice(page: Path) -> None:
    code = {".css", ".gz", ".html", ".js", ".json", ".md", ".mjs", ".ts"}
    assert [file.name for file in page.rglob("*.*") if file.suffix not in code] == ["icon.svg"]
