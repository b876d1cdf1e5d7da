"""A paid answer is used again for the same question to the same server, and for no other."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.labeller.cache import RawLabel, open_cache
from fedbus.agents.labeller.cache_keys import open_raw_labels
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.settings import LabellerSettings
from tests.unit.agents.labeller.conftest import CLASSES
from tests.unit.agents.labeller.test_earlier_cache import PROMPT as FIRST_KEY

PETS = ("cat", "dog")
ANSWERS = {"an image": RawLabel("cat", "", 90, 7)}
ASKED = {
    "prompt": Prompt(PETS, "low", {"cat": "purrs"}),
    "model": "llava",
    "openai_base_url": "https://labels.example/v1",
    "request": {"seed": 1, "top_p": 0.5},
}


def opened(folder: Path, prompt: Prompt, model: str, **settings: Any):
    return open_raw_labels(prompt, model, LabellerSettings(cache=folder / "labels.sqlite", **settings))


def test_only_a_change_of_the_question_costs_again(tmp_path: Path) -> None:
    same = [
        {"prompt": Prompt(PETS, "low", {"cat": "purrs", "dog": "", "cow": "moos"})},
        {"openai_base_url": "https://LABELS.example:443/v1/"},
        {"request": {"top_p": 0.5, "seed": 1}},
    ]
    other = [
        {"prompt": Prompt(("cat", "cow"), "low", {"cat": "purrs"})},
        {"prompt": Prompt(PETS, "high", {"cat": "purrs"})},
        {"prompt": Prompt(PETS, "low", {"cat": "hisses"})},
        {"prompt": Prompt(PETS, "low", {"dog": "purrs"})},
        {"model": "llava:13b"},
        {"openai_base_url": "https://other.example/v1"},
        {"openai_base_url": "https://labels.example:80/v1"},
        {"openai_base_url": "https://labels.example/v2"},
        {"openai_base_url": None},
        {"request": {"seed": 2, "top_p": 0.5}},
        {"request": {}},
    ]
    with opened(tmp_path, **ASKED) as cache:
        cache.keep(ANSWERS)
    for change in (*same, *other):
        with opened(tmp_path, **ASKED | change) as cache:
            assert cache.find(ANSWERS) == (ANSWERS if change in same else {}), change


@pytest.mark.parametrize(
    ("key", "asked"),
    [
        ("classes-low-2b614c4c5a60b809-a946b142-at-a41d2b1c78aceda2", {}),
        (
            "classes-low-2b614c4c5a60b809-at-2df372f40aa088dc",
            {"openai_base_url": "http://127.0.0.1:8000/v1", "request": {}},
        ),
        ("classes-low-2b614c4c5a60b809-at-openai", {"openai_base_url": None, "request": {}}),
    ],
)
def test_the_keys_in_existing_caches_stay_valid(tmp_path: Path, key: str, asked: dict[str, Any]) -> None:
    with open_cache(tmp_path / "labels.sqlite", model="llava", prompt=key) as cache:
        cache.keep(ANSWERS)
    with opened(tmp_path, **ASKED | asked) as cache:
        assert cache.find(ANSWERS) == ANSWERS


@pytest.mark.parametrize(
    ("change", "is_used"),
    [
        ({}, False),
        ({"sees_all_images": True}, True),
        ({"openai_base_url": "https://labels.example/v1"}, True),
        ({"model": "priced"}, True),
        ({"model": "anthropic/claude-x"}, True),
        ({"model": "priced", "request": {"seed": 1}}, False),
        ({"model": "priced", "prompt": Prompt(CLASSES, "low", {"beagle": "barks"})}, False),
    ],
)
def test_any_sign_of_payment_keeps_the_first_versions_answers_to_the_same_question(
    tmp_path: Path, change: dict[str, Any], is_used: bool
) -> None:
    prices = tmp_path / "prices.toml"
    prices.write_text("[models.priced]\ninput = 1\noutput = 2\n")
    asked = {"prompt": Prompt(CLASSES), "model": "llava", "openai_base_url": "http://127.0.0.1:8000/v1"} | change
    with open_cache(tmp_path / "labels.sqlite", model=asked["model"], prompt=FIRST_KEY) as cache:
        cache.keep(ANSWERS)
    with opened(tmp_path, prices=prices, **asked) as cache:
        assert cache.find(ANSWERS) == (ANSWERS if is_used else {})
