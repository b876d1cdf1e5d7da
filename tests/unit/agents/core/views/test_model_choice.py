"""Which model the pages of a run get."""

from __future__ import annotations

import pytest

from fedbus.agents.core.views.model_choice import ModelChoice
from tests.vectors.model_choices import CHOICES, EVE_AFTER_1, REMOVABLE, Story
from tests.vectors.visitor_views import model_of


def choice_after(story: Story, repetitions: int = 1) -> ModelChoice:
    choice = ModelChoice(story.started)
    for event in story.events:
        for _ in range(repetitions):
            choice.fold(event)
    return choice


@pytest.mark.parametrize("repetitions", [1, 2])
@pytest.mark.parametrize("name", CHOICES)
def test_pages_get_no_clearly_worse_model_unless_the_operator_chooses_it(name, repetitions):
    story, shared, held_back = CHOICES[name]
    choice = choice_after(story, repetitions)
    assert (choice.round, choice.weights, choice.held_back) == (shared, model_of(shared), held_back)


@pytest.mark.parametrize("name", REMOVABLE)
def test_only_parts_of_the_newest_model_can_be_taken_out(name):
    story, rounds = REMOVABLE[name]
    assert choice_after(story).removable() == {number: set(visitors) for number, visitors in rounds.items()}


@pytest.mark.parametrize(
    ("story", "first", "rounds"),
    [
        (Story().rounds(0.7, 0.2, 0.8, 0.9), 4, [3, 1, 0]),
        (Story().rounds(0.7, 0.8).back_to(1).rounds(0.8, 0.8), 4, [3, 1, 0]),
        # Round 2 has the labels that round 4 has taken out.
        (Story().rounds(0.7, 0.7, 0.7).rounds(0.7, without=EVE_AFTER_1), 3, [1, 0]),
        (Story().rounds(0.7, 0.7).rounds(0.7, without=EVE_AFTER_1).rounds(0.7), 4, [3, 1, 0]),
    ],
)
def test_a_fallback_has_no_labels_that_were_withheld_dropped_or_taken_out(story, first, rounds):
    assert list(choice_after(story).models_before(first)) == rounds
