"""Requests let OpenAI cache the classes, and still work where the fields for that are unknown."""

from __future__ import annotations

import json
from typing import Any

import pytest

from fedbus.agents.core.labels.errors import CostLimitError
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller.costs import UNKNOWN_MODEL, dollars
from fedbus.agents.labeller.openai_provider import estimate_images
from fedbus.agents.labeller.prompt import Prompt
from tests.support.builders import ANY_REF
from tests.unit.agents.labeller.conftest import CLASSES, Labelling, images
from tests.unit.agents.labeller.label_server import GREY, Answered, LabelServer, completion, system_text

MANY_CLASSES = (*CLASSES, *(f"thing {index:03}" for index in range(996)))
PHOTOS = range(60)
IMAGE_TOKENS, REPLY_TOKENS = 14, 16


class CachingApi:
    """Caches and bills as OpenAI's guide describes it for gpt-6-luna: a prefix matches only at a breakpoint."""

    def __init__(self) -> None:
        self.cache: set[str] = set()
        self.bill = 0.0

    def __call__(self, request: dict[str, Any], pixels: list[int]) -> Answered:
        system = request["messages"][0]
        prefix_tokens = len(system_text(request)) // 3
        tokens = prefix_tokens + len(pixels) * IMAGE_TOKENS
        read = written = 0
        if isinstance(system["content"], list) and system["content"][-1].get("prompt_cache_breakpoint"):
            prefix = json.dumps([request["prompt_cache_key"], request["response_format"], system])
            read, written = (prefix_tokens, 0) if prefix in self.cache else (0, prefix_tokens)
            self.cache.add(prefix)
        if request.get("prompt_cache_options") != {"mode": "explicit"}:
            self.cache.add(json.dumps(request["messages"]))
            written = tokens - read
        reply_tokens = len(pixels) * REPLY_TOKENS
        self.bill += ((tokens - read - written) * 0.1 + written * 0.125 + read * 0.01 + reply_tokens * 0.5) / 1e6
        details = {"cached_tokens": read, "cache_write_tokens": written}
        usage = {"prompt_tokens": tokens, "completion_tokens": reply_tokens, "prompt_tokens_details": details}
        labels = {f"image_{number}": CLASSES[pixel % 4] for number, pixel in enumerate(pixels, 1)}
        return Answered(200, completion(json.dumps(labels)) | {"usage": usage})


@pytest.fixture
def api(labelling: Labelling, server: LabelServer) -> CachingApi:
    labelling.classes = MANY_CLASSES
    server.provider = CachingApi()
    return server.provider


async def test_only_the_classes_are_cached_and_the_estimate_is_near_the_bill(labelling: Labelling, api: CachingApi):
    spec = {"images_per_request": 2, "concurrency": 1}
    labelling_spec = LabellingSpec(provider="openai", **spec)
    expected = estimate_images(images(*PHOTOS), Prompt(MANY_CLASSES), labelling_spec, labelling.settings)
    assert None not in (await labelling.label(*PHOTOS, **spec)).labels
    (cached,) = api.cache
    assert "image_url" not in cached
    assert api.bill <= expected.cost_with_cache <= 1.2 * api.bill
    assert expected.cost > 5 * api.bill


async def test_a_cost_limit_that_suffices_with_the_cache_is_accepted(labelling: Labelling, api: CachingApi):
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 0.005})
    user = UserShard(user="u", shard=ANY_REF)
    async with labelling.provider(images(*PHOTOS), concurrency=1) as provider:
        await provider.check_cost([user])
        assert None not in (await provider.label(user)).labels
    assert api.bill <= 0.005


async def test_the_budget_counts_the_reported_writes_and_reads(labelling: Labelling, api: CachingApi):
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 0.0015})
    with pytest.raises(CostLimitError) as raised:
        await labelling.label(*PHOTOS, concurrency=1)
    assert api.bill <= 0.0015
    assert raised.value.message.startswith(f"{dollars(api.bill)} are spent")


@pytest.mark.parametrize("model", ["gpt-4o", "gpt-5.5", "llava:7b"])
async def test_a_model_without_a_price_for_writes_gets_a_plain_request(
    labelling: Labelling, server: LabelServer, model: str
):
    await labelling.label(0, model=model)
    assert "prompt_cache" not in json.dumps(server.requests)
    assert isinstance(server.requests[0]["messages"][0]["content"], str)


def test_a_model_of_unknown_price_counts_as_a_new_one_only_at_openai():
    assert UNKNOWN_MODEL.needs_breakpoint(None)
    assert not UNKNOWN_MODEL.needs_breakpoint("http://127.0.0.1:11434/v1")


@pytest.mark.parametrize(
    ("field", "error"),
    [
        ("prompt_cache_options", {"message": "Unknown parameter.", "param": "prompt_cache_options"}),
        ("prompt_cache_key", {"message": "Unrecognized request argument supplied: prompt_cache_key"}),
        ("prompt_cache_breakpoint", {"message": "prompt_cache_breakpoint is not supported on this model"}),
        ("prompt_cache_breakpoint", {"message": "No.", "param": "messages[0].content[0].prompt_cache_breakpoint"}),
        ("prompt_cache", {"message": "invalid request"}),
    ],
)
async def test_a_server_that_refuses_a_field_labels_without_it(
    labelling: Labelling, server: LabelServer, field: str, error: dict[str, str]
):
    server.provider = lambda request, _: Answered(400, {"error": error}) if field in json.dumps(request) else None
    assert (await labelling.label(*range(8), concurrency=2)).labels == (0, 1, 2, 3) * 2
    assert {request["store"] for request in server.requests} == {False}
    assert GREY not in server.asked or error["message"] == "invalid request"


async def test_a_server_that_silently_refuses_all_optional_fields_labels_without_them(
    labelling: Labelling, server: LabelServer
):
    refusal = Answered(400, {"error": {"message": "invalid request"}})
    server.provider = lambda request, _: refusal if {"store", "prompt_cache_key"} & request.keys() else None
    assert (await labelling.label(*range(8), concurrency=2)).labels == (0, 1, 2, 3) * 2


async def test_the_operator_can_remove_the_fields(labelling: Labelling, server: LabelServer):
    labelling.settings = labelling.settings.model_copy(update={"request": {"prompt_cache_options": None}})
    await labelling.label(0)
    assert "prompt_cache" not in json.dumps(server.requests)
