"""Check that the manual's commands name benchmarks and tables that exist."""

from __future__ import annotations

import re

from tests.unit.docs.test_links import PAGES, ROOT

TEXT = " ".join(" ".join(page.read_text().split()) for page in PAGES)
MODULES = {
    *re.findall(r"python -m (benchmarks(?:\.\w+)+)", TEXT),
    *(f"benchmarks.bench_{name}" for name in re.findall(r"(?:python -m benchmarks |make bench ARGS=)(\w+)", TEXT)),
}


def test_each_cited_benchmark_is_a_program() -> None:
    assert MODULES
    for module in MODULES:
        path = ROOT / module.replace(".", "/")
        program = path / "__main__.py" if path.is_dir() else path.with_suffix(".py")
        assert 'if __name__ == "__main__":' in program.read_text(), module


def test_each_cited_table_has_a_file() -> None:
    for name in re.findall(r"make table NAME=([\w-]+)", TEXT):
        assert (ROOT / "experiments" / f"{name}.toml").is_file()
