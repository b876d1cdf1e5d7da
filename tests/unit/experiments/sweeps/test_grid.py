"""The combinations of a sweep's settings."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.setting_tables import nested
from fedbus.experiments.sweeps.dimensions import combinations, dimensions_of, in_words, named_choices
from fedbus.experiments.sweeps.sweep_file import merged
from fedbus.requests.parsing import RunFileError


def test_a_grid_gives_all_combinations_and_the_last_dimension_changes_fastest():
    dimensions = dimensions_of({"rounds": [1, 2], "training": {"proximal": [0, 0.1]}})
    assert [dimension.name for dimension in dimensions] == ["rounds", "training.proximal"]
    labels = [tuple(choice.label for choice in chosen) for chosen in combinations(dimensions)]
    assert labels == [("1", "0"), ("1", "0.1"), ("2", "0"), ("2", "0.1")]


def test_dotted_names_and_tables_mean_the_same():
    assert dimensions_of({"training.proximal": [0, 1]}) == dimensions_of({"training": {"proximal": [0, 1]}})


def test_tables_with_names_stand_for_several_settings_each():
    (partition,) = dimensions_of(
        {
            "partition": [
                {"name": "IID", "sources.partition": "iid"},
                {"name": "few", "users": 3, "sources": {"data": "a"}},
            ]
        }
    )
    assert [choice.label for choice in partition.choices] == ["IID", "few"]
    assert partition.choices[1].settings == {"users": 3, "sources": {"data": "a"}}


def test_a_setting_whose_values_are_tables_stays_one():
    (attack,) = dimensions_of({"attack": [{"kind": "noise"}, {"kind": "sign-flip", "users": 0.1}]})
    assert [choice.label for choice in attack.choices] == ["kind noise", "kind sign-flip, users 0.1"]
    assert attack.choices[0].settings == {"attack": {"kind": "noise"}}


@pytest.mark.parametrize(
    ("grid", "problem"),
    [
        ({"rounds": 3}, "not a list"),
        ({"rounds": []}, "not a list"),
        ({"rounds": [3, 3]}, "more than once"),
        ({"data": [{"name": "a"}, {"name": "a"}]}, "more than once"),
    ],
)
def test_a_wrong_grid_is_refused(grid: dict[str, object], problem: str):
    with pytest.raises(RunFileError, match=problem):
        dimensions_of(grid)


def test_an_entry_without_a_name_is_refused():
    with pytest.raises(RunFileError, match=r"entry 2.*no name"):
        named_choices("run", [{"name": "a"}, {"rounds": 3}])


def test_changes_keep_the_rest_of_a_table():
    base = {"training": {"epochs": 2, "proximal": 0.0}, "rounds": 3}
    assert merged(base, nested({"training.proximal": 0.1})) == {
        "training": {"epochs": 2, "proximal": 0.1},
        "rounds": 3,
    }


def test_another_strategy_drops_the_settings_of_the_earlier_one():
    base = {"strategy": "fedadam", "strategy_settings": {"tau": 0.1}}
    assert merged(base, {"strategy": "fedavg"}) == {"strategy": "fedavg"}
    assert merged(base, {"strategy": "fedadam"}) == base


def test_numbers_are_shown_with_the_name_of_their_setting():
    assert in_words("training.proximal", "0.1") == "proximal 0.1"
    assert in_words("sources.partition", "iid") == "iid"
