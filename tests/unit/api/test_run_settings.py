"""What the arguments ``data`` and ``model`` stand for, and how a program learns of a run's warnings."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas import fields
from fedbus.api.run_settings import ProtectionWarning, WrongArgumentError, prepared_run, request_of, warn_of
from fedbus.preparing.notices.data_notices import DataNotice
from tests.support.builders import config


@pytest.fixture(autouse=True)
def _files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("rows.csv", "prepared/users/manifest.json", "models/built/manifest.json", "models/saved/config.json"):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).touch()


@pytest.mark.parametrize(
    ("model", "data", "settings", "is_built_first"),
    [
        ("models/built", "rows.csv", {}, False),
        ("linear", "prepared", {}, True),
        ("models/saved", "rows.csv", {}, True),
        ("models/saved", "prepared", {}, False),
        ("models/saved", None, {"like": "rows.csv"}, True),
        ("models/saved", None, {"visitors": {"places": 2}}, True),
        ("owner/name", None, {}, True),
        ("models/mistyped", None, {}, False),
        ("no/such/folder", None, {}, False),
    ],
)
def test_a_model_is_built_for_raw_data_or_from_the_hub(
    model: str, data: str | None, settings: dict, is_built_first: bool
) -> None:
    draft = request_of(settings, data, model).draft
    expected = (model, None) if is_built_first else (None, Path(model))
    assert (draft.get(fields.MODEL), draft.get(fields.ARTIFACTS)) == expected


def test_prepared_data_mean_their_users_and_shorthands_join_the_other_sources() -> None:
    for data, path in (("rows.csv", "rows.csv"), (SimpleNamespace(folder=Path("prepared")), "prepared/users")):
        draft = request_of({"code": "study.py", "plan": None}, data, SimpleNamespace(folder=Path("suggested"))).draft
        assert {key: str(value) for key, value in draft.as_tables()["sources"].items()} == {
            "code": "study.py",
            "data": path,
            "artifacts": "suggested",
        }


@pytest.mark.parametrize(
    ("whole", "settings", "data", "model", "error"),
    [
        (config(), {"rounds": 2}, None, None, TypeError),
        (config(), {}, "rows.csv", None, TypeError),
        ("run.toml", {}, None, "linear", TypeError),
        (None, {}, "missing.csv", None, WrongArgumentError),
        (None, {}, [[1, 2]], None, WrongArgumentError),
        (None, {}, None, object(), WrongArgumentError),
    ],
)
def test_an_argument_is_refused_instead_of_ignored(
    whole: object, settings: dict, data: object, model: object, error: type[Exception]
) -> None:
    with pytest.raises(error), prepared_run(whole, settings, data, model):
        pass


def test_weak_protection_is_one_warning_at_the_caller_and_data_are_only_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    harmless = [Notice("remark"), DataNotice("few rows", is_warning=True)]
    warn_of(harmless)
    with pytest.warns(ProtectionWarning) as caught:
        warn_of([Notice("noise", is_warning=True), *harmless, Notice("budget", is_warning=True)], depth=0)
    assert [(str(warning.message), warning.filename) for warning in caught] == [("noise\nbudget", __file__)]
    assert caplog.messages == ["few rows"] * 2
