"""A run with a labeller has one model as its result, with a figure for each group of photos."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.demo.outputs import written_models
from fedbus.runs.views.agreement import GroupAgreement, agreement_of
from tests.vectors.run_views import with_labeller


@pytest.mark.parametrize(("agreeing", "number"), [((5, 6, 7), 3), ((7, 6, 5), 1), ((5,), 1)])
def test_the_demo_writes_the_best_model_also_if_it_is_the_last(agreeing: tuple[int, ...], number: int) -> None:
    view = with_labeller(*agreeing).view
    agreement = agreement_of(view)
    assert agreement is not None
    assert agreement.round == written_models(view)[Path()] == number


def test_unseen_things_do_not_count_among_the_seen_ones() -> None:
    agreement = agreement_of(with_labeller(5, 6, 5).view)
    assert agreement is not None
    assert agreement.groups == {
        "own": GroupAgreement(images=4, base=0.25, trained=0.75),
        "seen": GroupAgreement(images=6, base=2 / 6, trained=5 / 6),
        "unseen": GroupAgreement(images=2, base=1, trained=0.5),
    }
