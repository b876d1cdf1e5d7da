"""What a terminal offers after an automatic preparation."""

from pathlib import Path

import numpy as np
import pytest

from fedbus.cli.shared.terminal_listener import TerminalListener
from fedbus.data.dataset import DatasetManifest, ExampleEntry, write_dataset
from fedbus.data.findings import Finding
from fedbus.data.phrases import SplitNote
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets.folder import PreparedData

WARNING = Finding(kind="leak", evidence="bill predicts the label", advice="leave it out")


@pytest.mark.parametrize(
    ("note", "findings", "is_offered"),
    [
        (SplitNote("rows were held out at random"), (), True),
        (SplitNote("wards were kept together"), (WARNING,), True),
        ("skipped 2 rows", (WARNING.model_copy(update={"options": ("--without", "bill")}),), True),
        ("skipped 2 rows", (WARNING,), False),
        ("skipped a--split.csv", (), False),
    ],
)
def test_the_command_by_hand_is_offered_if_a_warning_or_the_split_has_an_option(
    tmp_path: Path, note: str, findings: tuple[Finding, ...], is_offered: bool
) -> None:
    header = DatasetManifest(name="heart", licence="", notice="", values=1, classes=("a", "b"), findings=findings)
    entries = [ExampleEntry(id=name, source=name, label=name) for name in "ab"]
    manifest = write_dataset(tmp_path, header, entries, np.float32([[0], [1]]))
    said = []
    data = PreparedData((tmp_path,), (manifest,), (note,))
    TerminalListener(said.append).prepared(Preparation(Path("heart.csv"), tmp_path), data, has_labels=True)
    assert sum("fedbus data prepare heart.csv" in line for line in said) == is_offered
