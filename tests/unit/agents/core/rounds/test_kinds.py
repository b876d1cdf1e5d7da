"""The kernel finds the kinds of runs by name, and its rules test for none of them."""

import re
import subprocess
import sys
from pathlib import Path
from types import ModuleType

import pytest

from fedbus.agents.core import rounds
from fedbus.agents.core.extensions import named_classes
from fedbus.agents.core.rounds.kinds import Learning, Population
from fedbus.agents.core.schemas.run_kinds import learnings, populations
from fedbus.agents.core.strategies.registry import built_in

READS_A_KIND = re.compile(r"config\.(fit|is_study|has_class_sums|code_digest|sites|visitors|allows_revisions)\b")
LOADS_THE_KINDS = """
import sys
from fedbus.agents.core.schemas.run_kinds import learnings, populations
print(*learnings(), *populations(), "numpy" in sys.modules)
"""


def test_no_rule_of_a_round_reads_the_kind_of_its_run():
    files = list(Path(rounds.__path__[0]).rglob("*.py"))
    assert files
    assert [file.name for file in files if READS_A_KIND.search(file.read_text())] == []


def test_every_kind_has_the_behaviour_that_the_rules_ask_for():
    assert all(isinstance(kind, Learning) for kind in learnings().values())
    assert all(isinstance(kind, Population) for kind in populations().values())


def test_every_extension_names_its_kinds_so_that_a_run_can_have_them():
    selectable = {"engine", "own-code", "fit", "plan", *(f"strategy={name}" for name in built_in())}
    assert set(learnings()) <= selectable


def test_the_kinds_of_all_extensions_are_found_without_loading_numpy():
    done = subprocess.run([sys.executable, "-c", LOADS_THE_KINDS], capture_output=True, text=True, check=True)
    *names, has_numpy = done.stdout.split()
    assert {"engine", "plan", "strategy=class-sums", "sites", "visitors"} <= set(names)
    assert has_numpy == "False"


def test_two_kinds_cannot_have_the_same_name():
    module = ModuleType("twins")
    module.First = type("First", (Learning,), {"NAME": "twin", "__module__": "twins"})
    assert named_classes(Learning, [module]) == {"twin": module.First}
    module.Second = type("Second", (Learning,), {"NAME": "twin", "__module__": "twins"})
    with pytest.raises(ImportError, match="'twin'"):
        named_classes(Learning, [module])
