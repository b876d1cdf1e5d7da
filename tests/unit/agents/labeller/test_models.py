"""The table of models: prices with their date, shutdowns, and the entries of a user's own file."""

from __future__ import annotations

from datetime import date
from pathlib import Path

import pytest

from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.schemas.run_config import DEFAULT_LABEL_MODEL, LabellingSpec
from fedbus.agents.labeller.costs import UNKNOWN_MODEL, read_models

TODAY = date(2026, 12, 21)


def test_every_shipped_price_has_a_date_and_a_source():
    table = read_models()
    assert table.facts(DEFAULT_LABEL_MODEL).cost(1, 1) is not None
    assert all(facts.as_of and facts.source for facts in table.models.values())


def test_a_dated_name_has_the_price_of_its_model_and_other_names_have_none():
    table = read_models()
    assert table.facts("gpt-4o-2024-08-06") == table.facts("gpt-4o") != table.facts("gpt-4o-2024-05-13")
    assert table.facts("gpt-4o").cost(1_000_000, 100_000) == pytest.approx(3.5)
    assert table.facts("gpt-6-luna-fast") == table.facts("some-local-model") == UNKNOWN_MODEL
    assert UNKNOWN_MODEL.cost(1, 1) is None


@pytest.mark.parametrize("model", ["gpt-4o", "gpt-4o-mini", "gpt-4.1", "gpt-4o-2024-11-20"])
def test_a_model_that_openai_shuts_down_is_announced_with_date_and_successor(model: str):
    notice = read_models().shutdown_notice(model, None, TODAY)
    assert notice == f"OpenAI shuts {model} down on 14 January 2027; use gpt-6-luna instead"
    assert "OpenAI shut " in read_models().shutdown_notice(model, "https://eu.api.openai.com/v1", date(2027, 2, 1))


def test_the_default_model_and_models_of_other_providers_are_not_announced():
    table = read_models()
    assert not table.shutdown_notice(LabellingSpec().model, None, TODAY)
    for url in ("http://127.0.0.1:8000/v1", "https://me.openai.azure.com/openai/v1", "https://notopenai.com"):
        assert not table.shutdown_notice("gpt-4o", url, TODAY)


def test_a_file_adds_models_and_replaces_prices(tmp_path: Path):
    path = tmp_path / "prices.toml"
    path.write_text('[models."llava"]\ninput = 0.5\noutput = 1.5\n[models."gpt-6-luna"]\ninput = 1\noutput = 1\n')
    table = read_models(path)
    assert table.facts("llava").cost(1_000_000, 1_000_000, per_request=1_000) == 2
    assert table.facts("llava").image_base == UNKNOWN_MODEL.image_base
    assert table.facts("gpt-6-luna").cost(1_000_000, 0) == 1.25
    assert table.facts("gpt-4o") == read_models().facts("gpt-4o")


@pytest.mark.parametrize("content", ["[", "[models.x]\nprice = 3", "[models.x]\ninput = -1", None])
def test_an_invalid_price_file_is_named(tmp_path: Path, content: str | None):
    path = tmp_path / "prices.toml"
    if content is not None:
        path.write_text(content)
    with pytest.raises(LabellingError, match=r"prices\.toml") as raised:
        read_models(path)
    assert "FEDBUS_LABELLER_PRICES" in raised.value.hint


def test_a_config_names_its_model_even_if_it_is_the_default():
    assert LabellingSpec().model_dump()["model"] == DEFAULT_LABEL_MODEL
