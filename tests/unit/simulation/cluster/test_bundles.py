"""Which files travel to the workers of a cluster."""

from pathlib import Path

import pytest

from fedbus.own_code.simulated import OwnCode
from fedbus.own_code.source import read_source
from fedbus.simulation.cluster.bundles import Bundles, ClusterError

MAX_BYTES = "fedbus.simulation.cluster.bundles.MAX_BYTES"


def test_files_that_are_too_large_or_have_changed_are_not_sent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(MAX_BYTES, len("first"))
    (file := tmp_path / "data").write_text("first")
    bundles = Bundles()
    digest = bundles.file(file).parent.name
    (piece,) = bundles.pieces(digest)
    assert b"first" in bundles.packed(digest, piece, is_last=True)
    file.write_text("second")
    with pytest.raises(ClusterError):
        bundles.packed(digest, piece, is_last=True)
    with pytest.raises(ClusterError):
        bundles.file(file)


def test_hidden_files_and_folders_of_the_data_stay_behind(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sent = ["ann/rows.csv", "ann/scan.zarr/.zarray", "study.py"]
    hidden = [".env", ".git/config", "ann/.env", "ann/.cache/old/rows.csv", "ann/.cache/.zarray"]
    source = "def train(parameters, task):\n    return parameters\n"
    for name in sent + hidden:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(source)
    monkeypatch.setattr(MAX_BYTES, sum((tmp_path / name).stat().st_size for name in sent))
    bundles = Bundles()
    code = bundles.code(OwnCode(read_source(str(tmp_path / "study.py")), data={"ann": tmp_path / "ann"}))
    assert sorted(bundles[code.data["ann"].parent.name]) == sent
