"""Requests of the provider ``openai``, and the labels that follow from replies in different formats."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.core.labels.errors import UnreadableRepliesError
from tests.unit.agents.labeller.conftest import CLASSES, Labelling
from tests.unit.agents.labeller.label_server import COMPLETION_TOKENS, PROMPT_TOKENS, WRAPPERS, LabelServer, system_text


async def test_images_are_sent_in_batches_and_get_the_answered_classes(labelling: Labelling, server: LabelServer):
    result = await labelling.label(0, 1, 2, 3, 4, concurrency=1)
    assert result.labels == (0, 1, 2, 3, 0)
    assert result.dropped == ()
    assert [len(request["messages"][1]["content"]) // 2 for request in server.requests] == [2, 2, 1]
    assert (result.prompt_tokens, result.completion_tokens) == (3 * PROMPT_TOKENS, 3 * COMPLETION_TOKENS)
    assert server.headers[0]["authorization"] == "Bearer key-1"
    assert not {"x-stainless-os", "x-stainless-arch", "x-stainless-runtime-version"} & server.headers[0].keys()


async def test_the_request_restricts_the_answer_to_the_classes(labelling: Labelling, server: LabelServer):
    await labelling.label(0, 1, detail="high", model="gpt-4o-mini")
    request = server.requests[0]
    assert request["model"] == "gpt-4o-mini"
    schema = request["response_format"]["json_schema"]
    assert schema["strict"] is True
    assert schema["schema"]["required"] == ["image_1", "image_2"]
    assert schema["schema"]["$defs"]["class"]["enum"] == [*CLASSES, "I don't know"]
    assert request["messages"][1]["content"][1]["image_url"]["detail"] == "high"


async def test_a_thousand_classes_are_listed_in_the_prompt_instead_of_the_schema(server: LabelServer, tmp_path: Path):
    classes = tuple(f"kind-{index:04}x" for index in range(1000))
    server.classes = classes
    server.wrong = {1: "kind-9999x", 2: "something else entirely"}
    result = await Labelling(server, tmp_path, classes=classes).label(0, 1, 2, 3)
    assert "enum" not in server.requests[0]["response_format"]["json_schema"]["schema"]["$defs"]["class"]
    assert "kind-0999x" in system_text(server.requests[0])
    assert result.labels[0] == 0
    assert result.labels[3] == 3
    assert result.labels[2] is None


async def test_an_image_without_a_valid_label_is_dropped_with_the_reason(labelling: Labelling, server: LabelServer):
    server.wrong = {1: "helicopter", 2: "I don't know", 3: "Tabby", 5: "beagle or goldfish"}
    result = await labelling.label(0, 1, 2, 3, 5)
    assert result.labels == (0, None, None, 0, None)
    assert [(image.index, image.reason, image.answer) for image in result.dropped] == [
        (1, "not_a_class", "helicopter"),
        (2, "unknown", "I don't know"),
        (4, "ambiguous", "beagle or goldfish"),
    ]


@pytest.mark.parametrize("wrapper", sorted(WRAPPERS.keys() - {"prose"}))
async def test_an_answer_is_found_in_whatever_it_is_wrapped(labelling: Labelling, server: LabelServer, wrapper: str):
    server.always = wrapper
    server.wrong = {2: "I don't know"}
    result = await labelling.label(0, 1, 2, 3)
    assert result.labels == (0, 1, None, 3)
    assert len(server.requests) == 2


async def test_an_invalid_character_in_an_answer_drops_only_its_image(labelling: Labelling, server: LabelServer):
    server.wrong = {2: "\ud800"}
    result = await labelling.label(0, 1, 2, 3)
    assert result.labels == (0, 1, None, 3)


@pytest.mark.parametrize("concurrency", [1, 4])
async def test_when_no_reply_can_be_read_it_stops_early_with_the_reason_and_a_sample(
    labelling: Labelling, server: LabelServer, concurrency: int
):
    server.always = "missing"
    with pytest.raises(UnreadableRepliesError, match="its JSON lacks a text") as raised:
        await labelling.label(*range(40), images_per_request=5, concurrency=concurrency)
    assert ": '{}'" in raised.value.message
    assert len(server.requests) <= 24


async def test_labelling_stops_if_every_reply_is_truncated(labelling: Labelling, server: LabelServer):
    server.always = "truncated"
    with pytest.raises(UnreadableRepliesError, match="limit of tokens"):
        await labelling.label(*range(40), images_per_request=5)
    assert len(server.requests) <= 24


async def test_a_truncated_reply_is_requested_again_in_halves(labelling: Labelling, server: LabelServer):
    server.script.extend(["truncated"] * 4)
    result = await labelling.label(*range(8), concurrency=4, images_per_request=2)
    assert None not in result.labels


async def test_one_image_without_a_readable_reply_does_not_stop_the_others(labelling: Labelling, server: LabelServer):
    # The replies about all four images, about the first two, and about the first one in each attempt.
    server.script.extend(["missing"] * (2 + labelling.settings.attempts))
    result = await labelling.label(0, 1, 2, 3, images_per_request=4, concurrency=1)
    assert result.labels == (None, 1, 2, 3)


@pytest.mark.parametrize(
    "usage",
    [
        *("null", "3", "[]", '"many"', "{}", '{"prompt_tokens": -5, "completion_tokens": "x"}'),
        *('{"prompt_tokens": 1e400, "completion_tokens": true}', '{"prompt_tokens": 1' + "0" * 30 + "}"),
    ],
)
async def test_an_invalid_number_of_tokens_is_ignored(labelling: Labelling, server: LabelServer, usage: str):
    server.always = f"usage{usage}"
    result = await labelling.label(0, 1)
    assert result.labels == (0, 1)
    assert (result.prompt_tokens, result.completion_tokens) == (0, 0)
    assert len(server.requests) == 1


async def test_a_name_of_two_classes_is_in_the_prompt_once_and_drops_its_images(server: LabelServer, tmp_path: Path):
    server.classes = ("crane", "lion", "crane")
    result = await Labelling(server, tmp_path, classes=("crane (0)", "lion", "crane (2)")).label(0, 1, 2)
    assert result.labels == (None, 1, None)
    assert [(image.reason, image.answer) for image in result.dropped] == [("ambiguous", "crane")] * 2
    schema = server.requests[0]["response_format"]["json_schema"]["schema"]
    assert schema["$defs"]["class"]["enum"] == ["crane", "lion", "I don't know"]
    assert ":\ncrane\nlion\n\n" in system_text(server.requests[0])


@pytest.mark.parametrize("trouble", ["truncated", "missing", "empty", "prose"])
async def test_an_unreadable_reply_is_requested_again_in_halves(
    labelling: Labelling, server: LabelServer, trouble: str
):
    server.script.append(trouble)
    result = await labelling.label(0, 1)
    assert result.labels == (0, 1)
    assert result.prompt_tokens == 3 * PROMPT_TOKENS
    assert [len(request["messages"][1]["content"]) // 2 for request in server.requests] == [2, 1, 1]


async def test_an_image_without_a_readable_reply_is_dropped_and_requested_again_next_time(
    labelling: Labelling, server: LabelServer
):
    server.script.extend(["truncated"] * 4)
    result = await labelling.label(1)
    assert result.labels == (None,)
    assert result.dropped[0].reason == "failed"
    assert (await labelling.label(1)).labels == (1,)


async def test_a_refused_image_does_not_affect_the_others_in_its_request(labelling: Labelling, server: LabelServer):
    server.refused_pixels = {2}
    result = await labelling.label(0, 1, 2, 3, images_per_request=4)
    assert result.labels == (0, 1, None, 3)
    assert result.dropped[0].reason == "refused"


async def test_a_request_that_a_content_filter_refuses_drops_its_image(labelling: Labelling, server: LabelServer):
    server.script.append("filter")
    result = await labelling.label(1)
    assert [image.reason for image in result.dropped] == ["refused"]
