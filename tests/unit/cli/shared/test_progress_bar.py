"""What a log shows of a build."""

from __future__ import annotations

import pytest

from fedbus.cli.shared import progress_bar


def test_only_a_long_build_adds_lines_to_a_log(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    with progress_bar.build_progress() as show:
        show("loading vit")
        show("building the model (5 s)")
        monkeypatch.setattr(progress_bar, "BUILD_LINE_EVERY_S", 0)
        show("building the model (60 s)")
    assert capsys.readouterr().err.splitlines() == ["building the model (60 s)"]
