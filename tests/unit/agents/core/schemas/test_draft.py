"""A draft has only the chosen settings, gives them with their declared types, and never changes."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft, SettingField
from fedbus.agents.core.schemas.setting_list import all_settings


def test_each_field_names_another_declared_setting() -> None:
    paths = [field.path for field in vars(fields).values() if isinstance(field, SettingField)]
    assert len(paths) == len(set(paths) & all_settings().keys())
    assert (fields.PLACES.path, fields.TRAIN_ON.key) == ("visitors.places", "training.train_on")


def test_values_have_their_declared_types_but_no_limits_yet() -> None:
    draft = Draft({"users": "0", "sources": {"like": "a.json"}})
    assert draft.get(fields.USERS) == 0
    assert draft.get(fields.SCHEMA) == Path("a.json")
    assert draft.get(fields.EPOCHS) is None


@pytest.mark.parametrize("value", [None, "many", 2.5, [3]])
def test_a_value_of_another_type_is_kept_for_the_validation(value: object) -> None:
    draft = Draft({"users": value}).with_defaults(fields.USERS.to(5))
    assert fields.USERS in draft
    assert draft.get(fields.USERS) is None
    assert draft.as_tables() == {"users": value}


def test_a_value_in_place_of_a_table_has_no_settings() -> None:
    draft = Draft({"quorum": 3})
    assert fields.QUORUM_FRACTION not in draft
    assert draft.without(fields.QUORUM_FRACTION) == draft


def test_changes_replace_choices_and_defaults_do_not() -> None:
    further = (fields.EPOCHS.to(3), fields.BATCH_SIZE.to(4))
    assert fields.EPOCHS.to(2).changed(*further).table(fields.TRAINING) == {"epochs": 3, "batch_size": 4}
    assert fields.EPOCHS.to(2).with_defaults(*further).table(fields.TRAINING) == {"epochs": 2, "batch_size": 4}


def test_a_draft_shares_no_table_with_its_callers() -> None:
    tables = {"training": {"epochs": 2}}
    draft = Draft(tables)
    tables["training"].clear()
    draft.as_tables()["training"].clear()
    draft.without(fields.EPOCHS)
    draft.changed(fields.EPOCHS.to(3))
    assert draft == fields.EPOCHS.to(2)
