"""The labeller adapts its requests to the refusals of different servers."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.core.labels.errors import ApiRefusedError, ApiUnavailableError, UnreadableRepliesError
from tests.unit.agents.labeller import providers
from tests.unit.agents.labeller.conftest import Labelling
from tests.unit.agents.labeller.label_server import Answered, LabelServer, completion

MANY = 24
"""Images for six requests of four. If requests did not stay adapted, there would be more refusals."""


@pytest.mark.parametrize(
    ("provider", "refusals"),
    [
        (providers.openai_reasoning, 2),
        (providers.vllm, 1),
        (providers.vllm_flat, 1),
        (providers.llama_cpp, 1),
        (providers.ollama, 1),
        (providers.lm_studio, 3),
        (providers.old_server, 3),
        (providers.one_image_in_other_words, 2),
    ],
)
async def test_requests_adapt_after_one_refusal_and_all_images_get_labels(
    labelling: Labelling, server: LabelServer, provider: providers.Provider, refusals: int
) -> None:
    server.provider = provider
    result = await labelling.label(*range(MANY), images_per_request=4, concurrency=1)
    assert result.labels == tuple(pixel % 4 for pixel in range(MANY))
    assert server.refusals == refusals


async def test_parallel_requests_adapt_together(labelling: Labelling, server: LabelServer) -> None:
    server.provider, server.slow_s = providers.old_server, 0.02
    result = await labelling.label(*range(MANY), images_per_request=4, concurrency=4)
    assert None not in result.labels
    assert server.refusals <= 4 * 4


async def test_reasoning_gets_more_tokens_which_are_counted(labelling: Labelling, server: LabelServer) -> None:
    server.provider = providers.openai_reasoning
    result = await labelling.label(*range(8), images_per_request=4, concurrency=1)
    limits = [request["max_completion_tokens"] for request in server.requests[2:]]
    assert limits[0] < 1_500 < limits[1] == limits[2]
    assert result.completion_tokens > limits[0]


@pytest.mark.parametrize("provider", [providers.azure, providers.other_filter])
async def test_only_the_filtered_image_is_dropped(
    labelling: Labelling, server: LabelServer, provider: providers.Provider
) -> None:
    server.provider = provider
    result = await labelling.label(0, 1, 2, 3, images_per_request=4)
    assert result.labels == (0, 1, 2, None)
    assert result.dropped[0].reason == "refused"


async def test_a_request_that_fails_with_any_image_ends_the_labelling(
    labelling: Labelling, server: LabelServer
) -> None:
    server.provider = lambda _, __: Answered(400, {"error": {"message": "out of order", "code": "E-1"}})
    with pytest.raises(ApiRefusedError, match="out of order") as raised:
        await labelling.label(*range(MANY), images_per_request=4, concurrency=1)
    assert "FEDBUS_LABELLER_REQUEST" in raised.value.hint
    assert len(server.requests) < MANY / 2


@pytest.mark.parametrize(
    ("message", "hint"),
    [
        ("image input is not supported - hint: you may need to provide the mmproj", "takes images (--label-model)"),
        ("this model is missing data required for image input", "takes images (--label-model)"),
        ("Context size has been exceeded.", "one image alone is too much"),
    ],
)
async def test_a_permanent_error_500_is_not_retried(
    labelling: Labelling, server: LabelServer, message: str, hint: str
) -> None:
    server.provider = lambda _, __: Answered(500, {"error": {"code": 500, "message": message, "type": "server_error"}})
    with pytest.raises(ApiRefusedError) as raised:
        await labelling.label(0)
    assert hint in raised.value.hint
    assert len(server.requests) == 1


async def test_a_server_error_marked_as_final_leaves_the_run_for_later(
    labelling: Labelling, server: LabelServer
) -> None:
    server.provider = lambda _, __: Answered(500, {"error": {"message": "oops"}}, {"x-should-retry": "false"})
    with pytest.raises(ApiUnavailableError, match=r"still refuses: oops \(status 500\)"):
        await labelling.label(0)
    assert len(server.requests) == 1


async def test_endless_reasoning_ends_with_the_hint_to_turn_it_off(labelling: Labelling, server: LabelServer) -> None:
    server.provider = lambda _, __: Answered(200, completion("<think>Hmm", finish_reason="length"))
    with pytest.raises(UnreadableRepliesError) as raised:
        await labelling.label(*range(8), images_per_request=1)
    assert "reasoning_effort" in raised.value.hint
    assert "enable_thinking" in raised.value.hint


async def test_slow_reasoning_ends_with_the_same_hint(labelling: Labelling, server: LabelServer) -> None:
    labelling.settings = labelling.settings.model_copy(update={"request_timeout_s": 0.3, "attempts": 6})
    server.always = "hang"
    server.provider = lambda request, _: (
        Answered(200, completion("", finish_reason="length")) if request["max_tokens"] < 1_000 else None
    )
    with pytest.raises(ApiUnavailableError, match="no complete answer") as raised:
        await labelling.label(0)
    assert "enable_thinking" in raised.value.hint
    assert len(server.requests) == 1 + 3


async def test_a_missing_model_that_openai_has_shut_down_names_its_successor_behind_any_address(
    labelling: Labelling, server: LabelServer, tmp_path: Path
) -> None:
    (tmp_path / "prices.toml").write_text('[shutdowns]\n2026-01-02 = ["old-model"]\n')
    labelling.settings = labelling.settings.model_copy(update={"prices": tmp_path / "prices.toml"})
    server.provider = lambda _, __: Answered(404, {"error": {"message": "no such model"}})
    with pytest.raises(ApiRefusedError) as raised:
        await labelling.label(0, model="old-model")
    assert "shut old-model down on 2 January 2026; use gpt-6-luna instead" in raised.value.hint
    with pytest.raises(ApiRefusedError, match="no such model") as raised:
        await labelling.label(0, model="other-model")
    assert "check the model's name" in raised.value.hint


def limit(message: str, **rest: Any) -> dict[str, Any]:
    return {"error": {"message": message, "type": "requests", "param": None, "code": "rate_limit_exceeded", **rest}}


@pytest.mark.parametrize(
    ("code", "headers"),
    [
        ("billing_not_active", {}),
        ("credit_balance_exhausted", {}),
        ("organization_spend_limit_exceeded", {}),
        ("project_spend_limit_exceeded", {}),
        ("organization_usage_limit_exceeded", {}),
        ("rate_limit_exceeded", {"x-should-retry": "false"}),
    ],
)
async def test_a_permanent_429_ends_the_labelling_at_once(
    labelling: Labelling, server: LabelServer, code: str, headers: dict[str, str]
) -> None:
    server.provider = lambda _, __: Answered(429, limit("Your account is not active.", code=code), headers)
    with pytest.raises(ApiRefusedError, match="not active") as raised:
        await labelling.label(*range(4), concurrency=1)
    assert "billing" in raised.value.hint
    assert len(server.requests) == 1


async def test_a_request_too_large_for_the_limit_per_minute_gets_fewer_images(
    labelling: Labelling, server: LabelServer
) -> None:
    message = "Request too large for gpt-6-luna on tokens per min (TPM): Limit 500, Requested 900."
    server.provider = lambda _, pixels: Answered(429, limit(message, type="tokens")) if len(pixels) > 1 else None
    result = await labelling.label(*range(8), images_per_request=4, concurrency=1)
    assert None not in result.labels
    assert server.refusals == 2


async def test_a_wait_is_reported_until_the_api_answers(labelling: Labelling, server: LabelServer) -> None:
    message = "Rate limit reached for gpt-6-luna in organization org-Secret1 on requests per day (RPD): Limit 200."
    server.provider = lambda _, __: (
        Answered(429, limit(message), {"Retry-After": "0.01"}) if len(server.requests) == 1 else None
    )
    await labelling.label(0)
    assert labelling.delays == [("the label API asks to wait 1 s: daily limit reached", 1), ("", 2)]


async def test_an_answer_in_flight_does_not_end_the_report_of_a_rate_limit(
    labelling: Labelling, server: LabelServer
) -> None:
    # The second request is refused while the first waits for its late answer.
    server.script.append("late")
    server.provider = lambda _, __: (
        Answered(429, limit("slow down"), {"Retry-After": "2"}) if len(server.requests) == 2 else None
    )
    await labelling.label(0, 1, images_per_request=1, concurrency=2)
    assert labelling.delays == [("the label API asks to wait 2 s: rate limit reached", 2), ("", 3)]


async def test_a_command_does_not_wait_for_the_end_of_a_daily_limit(labelling: Labelling, server: LabelServer) -> None:
    server.provider = lambda _, __: Answered(429, limit("Too many requests per day."), {"Retry-After": "18000"})
    with pytest.raises(ApiUnavailableError, match=r"5 h.*daily limit reached") as raised:
        await labelling.label_files(0)
    assert "all answers so far are kept" in raised.value.hint
    assert len(server.requests) == 1


async def test_parameters_of_the_operator_are_always_sent(labelling: Labelling, server: LabelServer) -> None:
    own = {"temperature": None, "max_completion_tokens": 900, "chat_template_kwargs": {"enable_thinking": False}}
    labelling.settings = labelling.settings.model_copy(update={"request": own})
    await labelling.label(0)
    sent = server.requests[0]
    assert "temperature" not in sent
    assert (sent["max_completion_tokens"], sent["chat_template_kwargs"]) == (900, {"enable_thinking": False})
    server.provider = providers.old_server
    with pytest.raises(ApiRefusedError) as raised:
        await labelling.label(1)
    assert raised.value.hint == "change max_completion_tokens in FEDBUS_LABELLER_REQUEST"


async def test_other_parameters_need_new_answers(labelling: Labelling, server: LabelServer) -> None:
    await labelling.label(0)
    labelling.settings = labelling.settings.model_copy(update={"request": {"reasoning_effort": "high"}})
    await labelling.label(0)
    assert len(server.requests) == 2
