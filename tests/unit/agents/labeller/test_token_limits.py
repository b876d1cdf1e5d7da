"""A used-up limit on tokens is no refusal of an image, however the server reports it."""

from __future__ import annotations

from typing import Any

import pytest

from fedbus.agents.core.labels.errors import CostLimitError, UnreadableRepliesError
from tests.unit.agents.labeller.conftest import Labelling
from tests.unit.agents.labeller.label_server import GREY, Answered, LabelServer
from tests.unit.agents.labeller.providers import FILTERED, Provider, other_filter

OPENAI = {
    "message": "Could not finish the message because max_tokens or model output limit was reached. Please try again "
    "with higher max_tokens."
}
REPORTS = {
    "OpenAI": (400, OPENAI),
    "OpenAI's shorter text": (400, {"message": "Could not finish the message because max_tokens was reached"}),
    "a proxy": (502, OPENAI),
    "a proxy without a status": (200, OPENAI),
    "Groq": (
        400,
        {
            "message": "Failed to generate JSON. Please adjust your prompt.",
            "failed_generation": "max completion tokens reached before generating a valid document",
        },
    ),
    "unknown words": (400, {"message": "Antwort unvollständig"}),
}


def thinking(report: str = "OpenAI", *, of_photo: int = 3_000, of_grey: int = 0) -> Provider:
    """A model that needs these tokens for an image, and reports an error if it may use fewer."""
    status, error = REPORTS[report]

    def answer(request: dict[str, Any], pixels: list[int]) -> Answered | None:
        limit = request.get("max_tokens") or request["max_completion_tokens"]
        return Answered(status, {"error": error}) if limit < (of_grey if pixels == [GREY] else of_photo) else None

    return answer


@pytest.mark.parametrize("of_grey", [0, 3_000])
@pytest.mark.parametrize("report", REPORTS)
async def test_the_limit_grows_until_all_photos_have_labels(
    labelling: Labelling, server: LabelServer, report: str, of_grey: int
) -> None:
    server.provider = thinking(report, of_grey=of_grey)
    result = await labelling.label(*range(20), images_per_request=5, concurrency=1)
    assert result.labels == (0, 1, 2, 3) * 5
    assert GREY not in server.asked
    if report != "unknown words":
        batch_sizes = {len(each["response_format"]["json_schema"]["schema"]["required"]) for each in server.requests}
        assert batch_sizes == {5}


async def test_a_limit_of_the_operator_stays_and_its_failures_are_not_cached(
    labelling: Labelling, server: LabelServer
) -> None:
    labelling.settings = labelling.settings.model_copy(update={"request": {"max_completion_tokens": 100}})
    server.provider = thinking()
    with pytest.raises(UnreadableRepliesError, match="max_tokens") as raised:
        await labelling.label(*range(5), images_per_request=5)
    assert "reasoning_effort" in raised.value.hint
    assert {request["max_completion_tokens"] for request in server.requests} == {100}
    server.provider = thinking(of_photo=0)
    assert None not in (await labelling.label(*range(5))).labels


async def test_a_photo_that_needs_more_than_any_limit_has_failed_and_is_asked_again(
    labelling: Labelling, server: LabelServer
) -> None:
    endless = thinking(of_photo=10**6)
    server.provider = lambda request, pixels: endless(request, pixels) if 2 in pixels else None
    result = await labelling.label(0, 1, 2, 3, images_per_request=4)
    assert result.labels == (0, 1, None, 3)
    assert result.dropped[0].reason == "failed"
    server.provider = thinking(of_photo=0)
    assert (await labelling.label(0, 1, 2, 3)).labels == (0, 1, 2, 3)


async def test_a_grey_image_that_runs_out_of_tokens_still_shows_that_the_photo_was_refused(
    labelling: Labelling, server: LabelServer
) -> None:
    server.provider = lambda *asked: other_filter(*asked) or thinking(of_grey=3_000)(*asked)
    assert (await labelling.label(FILTERED)).dropped[0].reason == "refused"


async def test_thoughts_that_end_in_an_error_count_against_the_cost_limit(
    labelling: Labelling, server: LabelServer
) -> None:
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 0.5})
    server.provider = thinking(of_photo=10**6)
    with pytest.raises(CostLimitError):
        await labelling.label(0, model="gpt-4o")
    assert 0.1 < sum(request["max_tokens"] for request in server.requests) * 10e-6 <= 0.5
