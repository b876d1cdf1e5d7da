"""The labeller's settings from the environment."""

from __future__ import annotations

import pytest
from pydantic import ValidationError

from fedbus.agents.core.labels.errors import ApiKeyUnusableError
from fedbus.agents.core.schemas.run_config import CONVNEXT
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.environment_checks import wrong_setting


def test_an_empty_variable_counts_as_not_set(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("OPENAI_API_KEY", "OPENAI_BASE_URL", "FEDBUS_LABELLER_MAX_COST", "FEDBUS_LABELS_FILE"):
        monkeypatch.setenv(name, "")
    settings = LabellerSettings()
    assert settings.openai_api_key is None
    assert settings.openai_base_url is None
    assert settings.max_cost is None
    assert settings.labels_file is None


@pytest.mark.parametrize("key", ["sk-“quoted”", "sk-a\nb", "sk a", "sk-a\n", "\x7f"])
def test_a_key_that_is_invalid_in_a_header_is_refused(key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPENAI_API_KEY", key)
    with pytest.raises(ApiKeyUnusableError) as raised:
        LabellerSettings().api_key()
    assert key not in str(raised.value)


def test_a_key_of_printable_characters_is_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPENAI_API_KEY", "!sk-~")
    assert LabellerSettings().api_key() == "!sk-~"


def test_request_parameters_are_a_json_object(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FEDBUS_LABELLER_REQUEST", '{"reasoning_effort": "low", "temperature": null}')
    assert LabellerSettings().request == {"reasoning_effort": "low", "temperature": None}


@pytest.mark.parametrize("value", ["reasoning_effort=low", "[1]", '{"stream": true}', '{"model": "x"}'])
def test_invalid_request_parameters_are_reported_with_their_variable(
    value: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FEDBUS_LABELLER_REQUEST", value)
    with pytest.raises(ValidationError) as raised:
        LabellerSettings()
    error = wrong_setting(raised.value)
    assert error is not None
    assert error.message.startswith("FEDBUS_LABELLER_REQUEST: ")


def test_convnext_must_be_surer_than_other_classifiers_unless_the_operator_sets_a_limit(monkeypatch):
    assert LabellerSettings().min_probability_of(CONVNEXT) == 0.6
    assert LabellerSettings().min_probability_of("microsoft/resnet-50") == 0.4
    monkeypatch.setenv("FEDBUS_LABELLER_MIN_PROBABILITY", "0.4")
    assert LabellerSettings().min_probability_of(CONVNEXT) == 0.4
