"""Run every command and program in README, docs and examples as printed, in order, on a machine without extras.

Tests set the environment but never add options to a command: the system chooses ports, and Debian's Fashion-MNIST is
hidden.
"""

from __future__ import annotations

import importlib.util
import json
import os
import re
import sys
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
from tokenizers import Tokenizer
from tokenizers.models import WordLevel
from tokenizers.pre_tokenizers import Whitespace

from tests.commands.conftest import ROOT, write_own_modules
from tests.unit.data.pictures import picture, save

PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md")])
ELSEWHERE = {
    *(f"docs/use/{name}.md" for name in ("agents", "python", "recipes")),
    *(f"examples/{name}.md" for name in ("plain_agents", "recipes", "smollm")),
}
"""Pages that need more than one folder, or whose results are checked. Other modules of this folder run them."""
STARTS = re.compile(r"^fedbus (up|broker)\b", re.MULTILINE)
"""Matches a block that starts a fedbus, as some pages do."""
NEEDED = ("fedbus up --clients native:2", "fedbus up")
"""Commands that other pages tell the reader to have running, in a sentence. The first that a page names is started."""
FINISHED = "a finished run, here `shop`"
"""Marks a page that needs a run from earlier."""
FULL_SIZE = {
    *(f"docs/use/{name}.md" for name in ("data", "models", "own_code", "results", "runs")),
    *(f"docs/research/{name}.md" for name in ("compare", "protected_runs", "replay", "simulate", "strategies")),
    *(f"docs/research/{name}.md" for name in ("attacks", "cluster")),
    *(f"examples/{name}.md" for name in ("rare_class", "slow_devices", "spam_filter", "text")),
    *(f"examples/teaching/{name}.md" for name in ("lab", "lesson")),
    "docs/browsers/vit.md",
    "docs/start/tutorial.md",
}
"""Pages that take 20 seconds or more. Other tests run the same commands with less data."""
NEEDS_TORCH = re.compile(r"import torch|artifacts build")


def _module() -> ModuleType:
    spec = importlib.util.spec_from_file_location("run_example", ROOT / "docs" / "run_example.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[spec.name] = module
    spec.loader.exec_module(module)
    return module


reading = _module()
EXAMPLE = reading.read_example("logistic_regression")
"""The end of the tutorial. It has a test of its own, which also checks the result."""
BLOCKS = {str(page.relative_to(ROOT)): reading.blocks(page.read_text()) for page in PAGES}
RUN = [name for name, blocks in BLOCKS.items() if name not in ELSEWHERE and any(not block.not_run for block in blocks)]
NOT_RUN = [
    (f"{name}:{block.line}", block.not_run) for name, blocks in BLOCKS.items() for block in blocks if block.not_run
]


def reader(folder: Path) -> Any:
    """Return a reader in ``folder`` on a machine without extras, where the system chooses ports."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("FEDBUS_", "NATS_", "OPENAI_"))}
    # Pages download models, which needs the machine's certificates instead of the single one of conftest.py.
    kept.pop("SSL_CERT_FILE", None)
    machine = {
        "PYTHONPATH": str(ROOT),
        "PYTHONUNBUFFERED": "1",
        "FEDBUS_BROKER_PORT": "0",
        "FEDBUS_GATEWAY_PORT": "0",
        "FEDBUS_FASHION_MNIST": str(folder / "not-installed"),
    }
    return reading.Reader(folder, kept | machine)


@pytest.mark.docs
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("name", [pytest.param(name, marks=[pytest.mark.full] * (name in FULL_SIZE)) for name in RUN])
def test_a_page_works_as_printed(name: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    follow_page(name, (ROOT / name).read_text().removesuffix(EXAMPLE), tmp_path, request)


def follow_page(name: str, page: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    """Prepare the files and the run that a page needs, and run its blocks."""
    given(name, tmp_path)
    request.getfixturevalue("programs_with_torch" if NEEDS_TORCH.search(page) else "programs_with_fedbus")
    with reader(tmp_path) as page_reader:
        needed = next((command for command in NEEDED if f"`{command}`" in page), "")
        if needed and not any(STARTS.search(block.text) for block in reading.blocks(page) if not block.not_run):
            page_reader.command(needed)
        if FINISHED in " ".join(page.split()):
            page_reader.command("fedbus run start --start-round --name shop --users 5 --rounds 2")
            page_reader.command("fedbus watch shop")
        page_reader.read(page)


@pytest.mark.docs
@pytest.mark.timeout(400)
@pytest.mark.full
def test_the_example_trains_a_user_defined_model(tmp_path: Path) -> None:
    with reader(tmp_path) as page_reader:
        page_reader.read(EXAMPLE)
    (report,) = tmp_path.glob("runs/*/report.json")
    # The page promises 73 %.
    assert json.loads(report.read_text())["final"]["accuracy"] > 0.7


def given(name: str, folder: Path) -> None:
    """Create the files that a page expects. The tutorial's folder also has modules named like fedbus's packages."""
    if name == "docs/start/tutorial.md":
        write_own_modules(folder)
    if name == "docs/use/data.md":
        rows = "".join(f"{at % 3},{20 + at * at % 53},{110 + at * at % 37},{at % 2}\n" for at in range(60))
        for file in ("patients.csv", "july.csv"):
            (folder / file).write_text(f"clinic,age,pressure,ill\n{rows}")
        for at in range(10):
            save(picture(at), folder / "photos" / ("cats", "dogs")[at % 2] / f"{at}.jpg")
        (folder / "hamlet.txt").write_text("HAMLET.\nTo be, or not to be.\n\nOPHELIA.\nGood my lord!\n\n" * 40)
        (folder / "letters").mkdir()
        (folder / "letters" / "first.txt").write_text("dear friend all is well here\n" * 40)
        words = {word: at for at, word in enumerate(("[UNK]", "dear", "friend", "all", "is", "well", "here"))}
        tokenizer = Tokenizer(WordLevel(words, unk_token="[UNK]"))
        tokenizer.pre_tokenizer = Whitespace()
        tokenizer.save(str(folder / "tokenizer.json"))


def test_what_is_not_run_says_why() -> None:
    assert [place for place, reason in NOT_RUN if len(reason.split()) <= 2] == []


@pytest.mark.parametrize("name", sorted(reading.EXAMPLES))
def test_every_example_has_something_to_run(name: str) -> None:
    assert any(not block.not_run for block in reading.blocks(reading.read_example(name)))


def test_the_example_has_ten_lines() -> None:
    model, commands = reading.blocks(EXAMPLE)
    written = [line for line in model.text.splitlines() if line and not line.startswith("#")]
    assert len(written) + len(commands.commands) <= 10
