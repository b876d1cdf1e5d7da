"""Which model the pages of a run get."""

from __future__ import annotations

import pytest

from fedbus.agents.core.views.model_choice import ModelChoice
from tests.vectors.model_choices import CHOICES, REMOVABLE, Story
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
