"""Requests of the provider ``openai``: retries, the cache, and limits of cost and concurrency."""

from __future__ import annotations

import asyncio
import json
import resource
from email.utils import formatdate
from time import monotonic, time
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray

from fedbus.agents.core.labels.errors import ApiKeyMissingError, ApiRefusedError, ApiUnavailableError, CostLimitError
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller.costs import dollars
from fedbus.agents.labeller.openai_provider import openai_provider
from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.bus.schemas.values import Ref
from tests.conftest import wait_for
from tests.support.builders import ANY_REF, ref_of
from tests.unit.agents.labeller.conftest import Labelling, images
from tests.unit.agents.labeller.label_server import Answered, LabelServer, completion, label_server


@pytest.mark.parametrize("trouble", ["429 0.05", "429", "500", "hang", "drip", "cut", "half", "html"])
async def test_temporary_errors_are_retried(labelling: Labelling, server: LabelServer, trouble: str):
    labelling.settings = labelling.settings.model_copy(update={"request_timeout_s": 0.3})
    server.script.extend([trouble, trouble])
    result = await labelling.label(0, 1)
    assert result.labels == (0, 1)
    assert len(server.requests) == 3


async def test_retry_after_is_honoured(labelling: Labelling, server: LabelServer):
    server.script.append("429 0.4")
    result = await labelling.label(0)
    assert result.labels == (0,)
    assert server.times[1] - server.times[0] >= 0.35


async def test_a_rate_limit_delays_all_requests(labelling: Labelling, server: LabelServer):
    server.script.extend(["429 0.4", "429 0.4"])
    await labelling.label(*range(8), concurrency=2)
    assert min(server.times[2:]) - max(server.times[:2]) >= 0.3


async def test_retry_after_may_be_a_date(labelling: Labelling, server: LabelServer):
    server.script.append(f"429 {formatdate(time() + 1.99, usegmt=True)}")
    begin = monotonic()
    await labelling.label(0)
    assert monotonic() - begin > 0.5


async def test_an_unavailable_api_is_reported_and_earlier_answers_are_kept(labelling: Labelling, server: LabelServer):
    server.script.extend(["answer", *["500"] * 4])
    with pytest.raises(ApiUnavailableError, match="oops"):
        await labelling.label(0, 1, 2, 3, concurrency=1)
    assert len(server.requests) == 5
    server.asked.clear()
    assert (await labelling.label(0, 1, 2, 3)).labels == (0, 1, 2, 3)
    assert sorted(server.asked) == [2, 3]


@pytest.mark.parametrize("shards", [[(0, 1, 2, 3)], [(0, 1), (2, 3)]])
async def test_an_answer_that_is_under_way_when_another_request_is_refused_is_kept(
    labelling: Labelling, server: LabelServer, shards: list[tuple[int, ...]]
):
    users = {ref_of(bytes(pixels)): images(*pixels) for pixels in shards}

    async def load(shard: Ref) -> NDArray[np.uint8]:
        return users[shard]

    server.script.extend(["late", "401"])
    spec = LabellingSpec(provider="openai", images_per_request=2, concurrency=2)
    with pytest.raises(ApiRefusedError):
        async with openai_provider(labelling.classes, spec, labelling.settings, load) as provider:
            await gather_or_cancel(provider.label(UserShard(user="u", shard=shard)) for shard in users)
    late = server.asked[:2]
    assert len(server.requests) == 2
    server.asked.clear()
    assert (await labelling.label(0, 1, 2, 3)).labels == (0, 1, 2, 3)
    assert sorted([*server.asked, *late]) == [0, 1, 2, 3]


@pytest.mark.parametrize("trouble", ["401", "quota"])
async def test_a_refused_account_is_not_retried(labelling: Labelling, server: LabelServer, trouble: str):
    server.script.append(trouble)
    with pytest.raises(ApiRefusedError) as raised:
        await labelling.label(0)
    assert len(server.requests) == 1
    assert "OPENAI_API_KEY" in raised.value.hint


async def test_the_timeout_covers_the_whole_response(labelling: Labelling, server: LabelServer):
    labelling.settings = labelling.settings.model_copy(update={"request_timeout_s": 0.4, "attempts": 2})
    server.always = "drip"
    begin = monotonic()
    with pytest.raises(ApiUnavailableError, match=r"no complete answer within 0\.4 s"):
        await labelling.label(0)
    assert monotonic() - begin < 5
    assert len(server.requests) == 2


@pytest.mark.parametrize("action", ["flood", "bomb"])
async def test_a_server_that_sends_without_an_end_is_cut_off_before_it_fills_the_memory(
    labelling: Labelling, server: LabelServer, action: str
):
    labelling.settings = labelling.settings.model_copy(update={"attempts": 2})
    server.always = action
    before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    with pytest.raises(ApiUnavailableError, match=r"more than \d+ bytes"):
        await labelling.label(0)
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before < 150 << 10
    assert len(server.requests) == 2


async def test_without_reported_tokens_the_estimate_counts_as_cost(labelling: Labelling, server: LabelServer):
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 0.0025})
    server.always = "usagenull"
    with pytest.raises(CostLimitError, match="spent"):
        await labelling.label(*range(40), model="gpt-4o", concurrency=1, images_per_request=2)
    assert 0 < len(server.requests) < 10


async def test_nothing_is_asked_twice_and_the_same_labels_come_back(labelling: Labelling, server: LabelServer):
    server.refused_pixels = {2}
    first = await labelling.label(0, 1, 2, 1)
    count = len(server.requests)
    assert sorted(set(server.asked)) == [0, 1, 2]
    assert await labelling.label(0, 1, 2, 1) == first
    assert len(server.requests) == count


async def test_another_prompt_or_model_needs_new_answers(labelling: Labelling, server: LabelServer):
    await labelling.label(0)
    await labelling.label(0, model="gpt-4o-mini")
    await labelling.label(0, detail="high")
    assert len(server.requests) == 3


async def test_an_image_of_several_users_is_requested_once(labelling: Labelling, server: LabelServer):
    server.slow_s = 0.05
    async with labelling.provider(images(3)) as provider:
        users = [provider.label(UserShard(user=name, shard=ANY_REF)) for name in ("a", "b", "c")]
        result = await asyncio.gather(*users)
    assert [labels.labels for labels in result] == [(3,)] * 3
    assert len(server.requests) == 1


async def test_an_interrupted_labelling_continues_where_it_stopped(labelling: Labelling, server: LabelServer):
    server.script.extend(["answer", "answer", "hang"])
    task = asyncio.create_task(labelling.label(*range(8), concurrency=1))
    await wait_for(lambda: len(server.requests) == 3)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    server.asked.clear()
    result = await labelling.label(*range(8))
    assert result.labels == (0, 1, 2, 3, 0, 1, 2, 3)
    assert sorted(server.asked) == [4, 5, 6, 7]


async def test_concurrency_limits_the_parallel_requests(labelling: Labelling, server: LabelServer):
    server.slow_s = 0.03
    await labelling.label(*range(20), images_per_request=1, concurrency=3)
    assert server.busiest == 3


async def test_without_a_key_the_error_names_the_variable(labelling: Labelling):
    labelling.settings = labelling.settings.model_copy(update={"openai_api_key": None})
    with pytest.raises(ApiKeyMissingError) as raised:
        await labelling.label(0)
    assert "OPENAI_API_KEY" in raised.value.hint


async def test_a_cost_limit_refuses_before_anything_is_sent(labelling: Labelling, server: LabelServer):
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 0.001})
    pictures = images(*range(200))
    async with labelling.provider(pictures) as provider:
        with pytest.raises(CostLimitError, match="200 images"):
            await provider.check_cost([UserShard(user="u", shard=ANY_REF)])
    assert server.requests == []


async def test_a_cost_limit_ends_a_labelling_that_costs_more_than_estimated(labelling: Labelling, server: LabelServer):
    # The estimate is about 0.001 dollars a request. A refused request costs money, too, and is repeated in halves.
    server.refused_pixels = {0, 1, 2, 3}
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 0.0015})
    with pytest.raises(CostLimitError, match="spent"):
        await labelling.label(0, 1, 2, 3, model="gpt-4o", concurrency=1, images_per_request=2)
    assert 0 < len(server.requests) < 6


@pytest.mark.parametrize("concurrency", [1, 4])
async def test_reasoning_never_costs_more_than_the_limit(labelling: Labelling, server: LabelServer, concurrency: int):
    spent: list[float] = []

    def think(request: dict[str, Any], _: list[int]) -> Answered:
        """Use the whole token limit up for reasoning."""
        tokens = request["max_tokens"]
        spent.append((500 * 2.5 + tokens * 10) / 1e6)
        usage = {"prompt_tokens": 500, "completion_tokens": tokens}
        return Answered(200, {**completion("", finish_reason="length"), "usage": usage})

    server.provider = think
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 0.2})
    with pytest.raises(CostLimitError) as raised:
        await labelling.label(*range(8), model="gpt-4o", concurrency=concurrency)
    assert 0.02 < sum(spent) <= 0.2
    assert raised.value.message.startswith(f"{dollars(sum(spent))} are spent")


async def test_images_that_take_more_tokens_than_estimated_stay_within_the_limit(
    labelling: Labelling, server: LabelServer
):
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 0.06})
    server.always = 'usage{"prompt_tokens": 4000, "completion_tokens": 10}'
    with pytest.raises(CostLimitError):
        await labelling.label(*range(40), model="gpt-4o", concurrency=1)
    assert len(server.requests) == 5  # of $0.0101 each


async def test_requests_that_timed_out_count_towards_the_cost_limit(labelling: Labelling, server: LabelServer):
    changed = {"max_cost": 0.005, "request_timeout_s": 1.0, "attempts": 20}
    labelling.settings = labelling.settings.model_copy(update=changed)
    server.script.append("answer")
    server.always = "hang"
    with pytest.raises(CostLimitError, match=r"\$0\.00[1-9]+ are spent"):
        await labelling.label(*range(4), model="gpt-4o", concurrency=1)
    assert 2 < len(server.requests) < 6


async def test_a_model_without_a_known_price_is_refused_under_a_cost_limit(labelling: Labelling):
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 1.0})
    async with labelling.provider(images(0), model="llava") as provider:
        with pytest.raises(CostLimitError, match="llava"):
            await provider.check_cost([UserShard(user="u", shard=ANY_REF)])


async def test_held_out_images_are_not_paid_for_at_an_unknown_price(labelling: Labelling, server: LabelServer):
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 1.0})
    with pytest.raises(CostLimitError) as raised:
        await labelling.label(0, model="gpt-7")
    assert '[models."gpt-7"], input = 2.50' in raised.value.hint
    assert "FEDBUS_LABELLER_PRICES=prices.toml" in raised.value.hint
    assert server.requests == []


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
async def test_requests_to_this_machine_use_no_proxy(
    labelling: Labelling, server: LabelServer, monkeypatch: pytest.MonkeyPatch, host: str
):
    with label_server("proxy") as proxy:
        for name in ("http_proxy", "all_proxy"):
            monkeypatch.setenv(name, proxy.url.removesuffix("/v1"))
        url = server.url.replace("127.0.0.1", host)
        labelling.settings = labelling.settings.model_copy(update={"openai_base_url": url})
        assert (await labelling.label(1)).labels == (1,)
        assert proxy.requests == []


async def test_requests_obey_the_exceptions_of_the_systems_proxy(labelling: Labelling, monkeypatch: pytest.MonkeyPatch):
    for module in ("labeller.http_client", "runtime.proxy_rule"):
        monkeypatch.setattr(f"fedbus.agents.{module}.is_this_machine", lambda url: False)
    monkeypatch.setattr("urllib.request.proxy_bypass", lambda host: True)
    monkeypatch.setenv("no_proxy", "")
    with label_server("proxy") as proxy:
        monkeypatch.setenv("http_proxy", proxy.url.removesuffix("/v1"))
        assert (await labelling.label(1)).labels == (1,)
        assert proxy.requests == []


async def test_requests_to_other_hosts_use_the_proxy_of_the_environment(
    labelling: Labelling, server: LabelServer, monkeypatch: pytest.MonkeyPatch
):
    # The proxy answers itself: nothing looks up or reaches the host.
    monkeypatch.setenv("http_proxy", server.url.removesuffix("/v1"))
    labelling.settings = labelling.settings.model_copy(update={"openai_base_url": "http://labels.invalid/v1"})
    assert (await labelling.label(1)).labels == (1,)
    assert server.headers[0]["host"] == "labels.invalid"


@pytest.mark.parametrize("cached", [0, 1_536])
async def test_the_bill_with_cache_prices_comes_close_to_the_limit(
    labelling: Labelling, server: LabelServer, cached: int
):
    price = ((2_000 - cached) * 0.125 + cached * 0.01 + 10 * 0.5) / 1e6
    usage = {"prompt_tokens": 2_000, "completion_tokens": 10, "prompt_tokens_details": {"cached_tokens": cached}}
    server.always = f"usage{json.dumps(usage)}"
    labelling.settings = labelling.settings.model_copy(update={"max_cost": 0.002})
    with pytest.raises(CostLimitError, match="spent"):
        await labelling.label(*range(40), concurrency=1, images_per_request=1)
    assert 0.0017 < len(server.requests) * price <= 0.002


async def test_the_provider_is_asked_not_to_store_requests(labelling: Labelling, server: LabelServer):
    server.script.append("filter")
    await labelling.label(0, 1, 2, 3)
    assert {request["store"] for request in server.requests} == {False}


@pytest.mark.parametrize("message", ['Unknown name "store": Cannot find field.', "invalid request"])
async def test_a_server_that_refuses_store_labels_without_it(labelling: Labelling, server: LabelServer, message: str):
    refusal = Answered(400, {"error": {"message": message}})
    server.provider = lambda request, _: refusal if "store" in request else None
    assert (await labelling.label(*range(8), concurrency=2)).labels == (0, 1, 2, 3) * 2
    assert "store" not in server.requests[-1]


async def test_an_image_that_is_refused_without_a_reason_does_not_end_store(labelling: Labelling, server: LabelServer):
    server.provider = lambda _, pixels: Answered(400, {"error": {"message": "no"}}) if 1 in pixels else None
    assert (await labelling.label(0, 1, 2, 3, concurrency=1)).labels == (0, None, 2, 3)
    assert {request["store"] for request in server.requests} == {False}
