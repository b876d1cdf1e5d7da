"""New labels for a prepared dataset."""

from __future__ import annotations

from pathlib import Path

import numpy as np

from fedbus.data.dataset import DatasetManifest, ExampleEntry, load_dataset, write_dataset, write_labels
from tests.support.folders import names_in


def test_examples_without_a_new_label_lose_theirs_or_are_removed(tmp_path: Path) -> None:
    header = DatasetManifest(name="four", licence="none", notice="", values=2, classes=())
    values = np.arange(8, dtype=np.float32).reshape(4, 2)
    write_dataset(tmp_path, header, [ExampleEntry(id=name, source=name) for name in "abcd"], values)
    write_labels(load_dataset(tmp_path), {"a": "dog", "b": "cat"}, ("cat", "dog"))
    assert load_dataset(tmp_path).labels.tolist() == [1, 0, -1, -1]
    write_labels(load_dataset(tmp_path), {"b": "dog", "d": "dog"}, (), drop_unlabelled=True)
    found = load_dataset(tmp_path)
    assert found.labels.tolist() == [1, 1]
    assert found.examples.tolist() == values[[1, 3]].tolist()
    assert len(names_in(tmp_path)) == 2
