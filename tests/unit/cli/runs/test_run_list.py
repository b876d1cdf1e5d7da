"""What ``fedbus run list`` and ``fedbus run show`` print about a run."""

from __future__ import annotations

from datetime import datetime

import pytest

from fedbus.cli.runs.run_list import short_date
from fedbus.cli.runs.run_show import examples_per_user
from tests.support.builders import config, run_started


@pytest.mark.parametrize(
    ("partition", "expected"),
    [
        ("iid", "20 images"),
        ("by-user", "up to 20 images"),
        ("iid+linear", "an average of 20 images"),
        ("dirichlet-split:0.5", "an average of 20 images"),
    ],
)
def test_the_number_of_examples_is_exact_only_if_all_users_have_as_many(partition: str, expected: str) -> None:
    started = run_started(config()).model_copy(update={"partition": partition})
    assert examples_per_user(started) == expected


def test_a_date_has_its_year_unless_it_is_this_year() -> None:
    now = datetime.now().astimezone()
    assert short_date(now, with_time=True) == f"{now:%m-%d %H:%M}"
    assert short_date(now, with_time=False) == f"{now:%m-%d}"
    assert short_date(datetime(2001, 12, 21, 12).astimezone(), with_time=True) == "2001-12-21"
