"""Which rows of a prepared table a linear model takes for one site, and which for one person."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from fedbus.preparing.statistics.fit_start import groups_in


@pytest.mark.parametrize(
    ("rows", "user_of", "person_of", "sites", "persons"),
    [
        (200, lambda row: None, lambda row: None, None, None),
        (200, lambda row: "north", lambda row: None, None, None),
        (200, lambda row: f"ward {row}", lambda row: None, None, None),
        (200, lambda row: None, lambda row: row // 2, 0, 100),
        (200, lambda row: f"ward {row % 10}", lambda row: None, 10, 200),
        (199, lambda row: f"ward {row % 10}", lambda row: None, 0, 10),
        (90, lambda row: f"ward {row % 9}", lambda row: None, 9, 90),
        (200, lambda row: "north" if row < 50 else None, lambda row: None, 2, 200),
        (200, lambda row: f"ward {row // 50}", lambda row: row // 2, 4, 100),
        (200, lambda row: f"ward {row // 50}", lambda row: row // 50, 0, 4),
        (200, lambda row: f"ward {row % 4}", lambda row: row // 2, 0, 100),
    ],
)
def test_users_are_sites_unless_they_are_small_or_share_persons(rows, user_of, person_of, sites, persons) -> None:
    entries = [SimpleNamespace(user=user_of(row), person=person_of(row)) for row in range(rows + 30)]
    dataset = SimpleNamespace(table=SimpleNamespace(user="ward"), entries=entries)
    found = groups_in(dataset, [range(0, rows, 2), range(1, rows, 2)])
    if persons is None:
        assert found is None
        return
    grouping, groups = found
    assert (len({*groups.sites}), len({*groups.persons}), len(groups.persons)) == (sites, persons, rows)
    assert (grouping.has_intercepts, grouping.is_clustered) == (sites > 0, persons < rows)
