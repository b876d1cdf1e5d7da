"""Which rounds a visitor's page takes as dropped, and whether it expects a newer model."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol.shared_model import ModelInUse
from fedbus.agents.core.schemas.class_sums import Removal
from fedbus.agents.core.views.dropped_rounds import dropped_rounds
from tests.unit.agents.core.views.test_model_choice import choice_after
from tests.vectors.model_choices import EVE, Story

CASES = {
    "nothing": (Story().rounds(None, None), set()),
    "going back": (Story().rounds(None, None, None).back_to(1).rounds(None), {2, 3}),
    "going back twice": (Story().rounds(None).back_to(0).rounds(None, None).back_to(2).rounds(None), {1, 3}),
    "undoing that": (Story().rounds(None, None).back_to(0).rounds(None).back_to(2).rounds(None), {3}),
    "a round": (Story().rounds(None, None).rounds(None, without=Removal(rounds=(1,))), {1}),
    "the visitor": (Story().rounds(None, None).rounds(None, without=EVE).rounds(None), {1, 2}),
    "another visitor": (Story().rounds(None).rounds(None, without=Removal(visitors=("bob",))), set()),
    "merged rounds": (Story().rounds(None, None).rounds(None, without=EVE, first_removable=2), {2}),
    "undoing a removal": (Story().rounds(None).rounds(None, without=EVE).back_to(1).rounds(None), {2}),
}


@pytest.mark.parametrize("name", CASES)
def test_dropped_rounds_are_those_that_the_newest_model_lacks(name: str) -> None:
    story, expected = CASES[name]
    ranges = dropped_rounds(choice_after(story), "eve")
    assert {number for rounds in ranges for number in range(rounds.first, rounds.last + 1)} == expected


@pytest.mark.parametrize(("score", "is_open", "awaits"), [(None, True, True), (None, False, False), (0.1, True, False)])
def test_a_page_expects_a_withheld_model_only_until_its_score(score: float | None, is_open: bool, awaits: bool) -> None:
    story = Story().rounds(score)
    model = ModelInUse(story.started)
    for event in story.events:
        model.fold(event)
    described = model.described(is_open=is_open)
    assert (described.round, described.awaits_score) == (0, awaits)
