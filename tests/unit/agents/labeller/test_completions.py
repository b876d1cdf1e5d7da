"""Which labels, failures and tokens follow from the body of a response. Labels are cached, so none may be a guess."""

from __future__ import annotations

import json

import pytest

from fedbus.agents.labeller.completions import NoReply, Reply, read_reply
from fedbus.agents.labeller.prompt import Prompt

PROMPT = Prompt(("cat", "dog"))
BOTH = '{"image_1": "cat", "image_2": "dog"}'
SWAPPED = '{"image_1": "dog", "image_2": "cat"}'


def reply_to(images: int, text: str, finish_reason: str = "stop", **usage: object) -> Reply:
    body = {"choices": [{"message": {"content": text}, "finish_reason": finish_reason}], "usage": usage}
    return read_reply(json.dumps(body).encode(), images, PROMPT)


@pytest.mark.parametrize(
    "text",
    [
        '{"image_2": "dog", "image_1": "cat"}',
        '{"image_2": "dog"} {" IMAGE-1 ": "cat"}',
        '[{"label": "dog", "id": "Image 2"}, {"label": "cat", "id": "image1"}]',
        '[{"id": "image_2", "animal": "dog"}, {"id": "image_1", "animal": "cat"}]',
        '{"image_3": "dog", "image_1": "cat", "image_2": "dog"}',
        '{"image_1": {"sure": "very", "class": "cat"}, "image_2": ["dog"]}',
        '{"result": {"labels": ["cat", {"label": "dog"}]}}',
        f'{{"second_choice": {SWAPPED}, "image_1": "cat", "image_2": "dog"}}',
        f'{{"a": {{"b": {{"c": {BOTH}}}}}}}',
        f'{{"image_1": "dog"}} or rather {BOTH}',
        f"{{{BOTH}",
        f"<think>The format is {SWAPPED}, so</think>{BOTH}",
        f"The server has cut the opening tag. {SWAPPED}? No.</think>{BOTH}",
    ],
)
def test_each_image_gets_its_own_label(text: str) -> None:
    assert reply_to(2, text) == Reply(("cat", "dog"), "")


@pytest.mark.parametrize(
    ("images", "text"),
    [
        (2, '{"image_1": "cat"}'),
        (2, '{"image_1": "cat", "image_3": "dog"}'),
        (2, '{"image_1": "cat", "image_2": 1}'),
        (2, '{"image_1": "cat", "image_2": ["dog", "cat"]}'),
        (2, '{"image_1": "cat", "image_2": {"label": "dog", "class": "cat"}}'),
        (2, '{"image_1": "cat", "image_2": {"type": "string"}}'),
        (2, '[{"image_2": "dog"}, "cat"]'),
        (2, '["cat"]'),
        (2, '["cat"] ["dog"]'),
        (2, '["cat", "dog", "cat"]'),
        (2, '["cat", null, "dog"]'),
        (2, '["cat", null]'),
        (2, '{"labels": ["cat", "dog"], "others": ["dog", "cat"]}'),
        (2, '{"class": "cat"}'),
        (1, '{"error": "cat"}'),
        (1, '{"class": 1}'),
    ],
)
def test_json_that_leaves_a_doubt_gives_no_labels(images: int, text: str) -> None:
    reply = reply_to(images, text)
    assert (reply.raw_labels, reply.failure, reply.not_json) == (None, "failed", False)


@pytest.mark.parametrize(
    ("images", "choice", "raw_labels", "failure", "not_json"),
    [
        (1, {"message": {"content": "cat"}}, ("cat",), "", True),
        (2, {"message": {"content": "cat"}}, None, "failed", True),
        (1, {"message": {"content": "cat"}, "finish_reason": "length"}, None, "failed", False),
        (1, {"message": {"content": "A long tale"}, "finish_reason": "length"}, ("A long tale",), "", True),
        (1, {"message": {"content": None}}, None, "failed", True),
        (1, {"message": {"content": "cat", "refusal": "No"}}, None, "refused", False),
        (1, {"message": {"content": "cat"}, "finish_reason": "content_filter"}, None, "refused", False),
    ],
)
def test_plain_text_names_a_class_only_if_it_is_whole_and_about_one_image(
    images: int, choice: object, raw_labels: tuple[str] | None, failure: str, not_json: bool
) -> None:
    reply = read_reply(json.dumps({"choices": [choice]}).encode(), images, PROMPT)
    assert (reply.raw_labels, reply.failure, reply.not_json) == (raw_labels, failure, not_json)


def test_a_draft_in_the_thoughts_about_one_image_is_not_its_label() -> None:
    assert reply_to(1, '<think>I must write {"image_1": "CLASS"}</think>dog').raw_labels == ("dog",)


@pytest.mark.parametrize(
    ("text", "finish_reason", "reasoning_tokens", "is_reasoning"),
    [
        ("{", "length", 1, True),
        (" ", "length", 0, True),
        ("<think>Hmm", "length", 0, True),
        ('<think>Perhaps {"image_1": "dog"}, but', "length", 0, True),
        ("<think>Hmm</think>{", "length", 0, False),
        ("{", "length", 0, False),
        ("Well. <think>Hmm", "stop", 9, False),
    ],
)
def test_only_a_reply_that_is_cut_while_reasoning_asks_for_more_tokens(
    text: str, finish_reason: str, reasoning_tokens: int, is_reasoning: bool
) -> None:
    reply = reply_to(1, text, finish_reason, completion_tokens_details={"reasoning_tokens": reasoning_tokens})
    assert (reply.raw_labels, reply.failure, reply.is_reasoning) == (None, "failed", is_reasoning)


@pytest.mark.parametrize(("text", "finish_reason"), [(BOTH, "stop"), ("{", "length"), (BOTH, "content_filter")])
@pytest.mark.parametrize("written", [None, 0, 300])
def test_tokens_are_counted_also_without_labels(text: str, finish_reason: str, written: int | None) -> None:
    details = {"cached_tokens": 500, "cache_write_tokens": written}
    reply = reply_to(2, text, finish_reason, prompt_tokens=900, completion_tokens=70, prompt_tokens_details=details)
    assert (reply.prompt_tokens, reply.completion_tokens) == (900, 70)
    assert (reply.cached_tokens, reply.written_tokens) == (500, written)


@pytest.mark.parametrize(
    ("body", "message", "reason"),
    [
        (b"\n<!DOCTYPE html><p>Sign in", "web page", "page"),
        (b'{"error": "no such model"}', "no such model", ""),
        (b'{"error": {"message": "no such model"}}', ": no such model$", ""),
        (b'{"error": {"code": 17}}', "17", ""),
        (b'{"error": 17}', "not a chat completion", ""),
        (b"[]", "not a chat completion", ""),
        (b"\xff", "not a chat completion", ""),
    ],
)
def test_another_body_is_no_reply(body: bytes, message: str, reason: str) -> None:
    with pytest.raises(NoReply, match=message) as raised:
        read_reply(body, 1, PROMPT)
    assert raised.value.reason == reason
