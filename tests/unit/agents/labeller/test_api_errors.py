"""What a refusal of a label API means, how later requests adapt to it, and that no message repeats a secret."""

from __future__ import annotations

import base64
import io

import httpx2
import numpy as np
import openai
import pytest
from PIL import Image

from fedbus.agents.labeller import api_errors
from fedbus.agents.labeller.api_messages import Messages
from fedbus.agents.labeller.command_context import FOR_DATA_LABELS
from fedbus.agents.labeller.context_check import CHECKED_FROM, ContextCheck, Cut
from fedbus.agents.labeller.prompt import Prompt, data_url
from fedbus.agents.labeller.request_form import FIRST_RESERVE, MOST_RESERVE, RequestForm
from fedbus.agents.labeller.settings import LabellerSettings, is_openai

PROMPT = Prompt(("cat", "dog"))
REPLY = PROMPT.most_reply_tokens(3)


def refusal(status: int = 400, headers: dict[str, str] | None = None, **body: object) -> openai.APIStatusError:
    response = httpx2.Response(status, headers=headers, request=httpx2.Request("POST", "http://api"))
    return openai.APIStatusError("refused", response=response, body={"message": "no"} | body)


def form_with(**own: object) -> RequestForm:
    return RequestForm(own=own, reasoning_effort=None, is_openai=True)


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        *((refusal(status), "temporary") for status in (408, 409, 429, 500)),
        (refusal(400, {"x-should-retry": "true"}), "temporary"),
        (refusal(500, {"x-should-retry": "false"}), "temporary"),
        (refusal(429, message="too many tokens in this minute"), "temporary"),
        *((refusal(status), "account") for status in (401, 402, 403)),
        (refusal(429, {"x-should-retry": "false"}), "account"),
        (refusal(429, type="insufficient_quota"), "account"),
        (refusal(404), "model"),
        (refusal(500, message="image input is not supported"), "no_images"),
        (refusal(413), "size"),
        (refusal(400, code="context_length_exceeded"), "size"),
        (refusal(400, message="too many tokens"), "size"),
        (refusal(429, message="Request too large"), "size"),
        (refusal(400, message=None, detail="beyond the context window"), "size"),
        (refusal(400, innererror={"code": "Content_Filter_2"}), "content"),
        (refusal(499, code=7), "request"),
    ],
)
def test_codes_and_texts_decide_before_the_status(error: openai.APIStatusError, kind: str) -> None:
    assert api_errors.kind_of(error) == kind


def test_a_wait_comes_from_the_most_precise_header_that_can_be_read() -> None:
    def wait(milliseconds: str, seconds: str) -> float | None:
        return api_errors.wanted_wait_s(refusal(429, {"retry-after-ms": milliseconds, "retry-after": seconds}))

    assert [wait("2500", "9"), wait("soon", "9"), wait("-1", "9"), wait("", "-3"), wait("", "")] == [2.5, 9, 0, 0, None]
    assert wait("", "Wed, 21 Oct 2015 07:28:00 GMT") == 0


def test_no_form_of_a_login_reaches_a_message_even_where_that_is_cut() -> None:
    settings = LabellerSettings(openai_api_key="sk-12345", openai_base_url="http://ada:p%40ss@127.0.0.1:1/v1")
    line = Messages(settings, "small", PROMPT, FOR_DATA_LABELS).line
    secrets = ["sk-12345", "p%40ss", "p@ss", base64.b64encode(b"ada:p@ss").decode(), "org-Hospital"]
    assert line("\n".join(secrets)) == "*** *** *** *** org-***"
    assert line("." * 295 + "sk-12345 and more").strip(". ") == "*** a"


def test_only_hosts_of_openai_count_as_its_own() -> None:
    hosts = ("api.openai.com", "eu.api.openai.com", "notopenai.com", "api.openai.com.example", "a.example/.openai.com")
    assert [is_openai(f"https://{host}") for host in hosts] == [True, True, False, False, False]


def test_parallel_refusals_for_one_reason_take_one_step_and_never_one_back() -> None:
    form = form_with(temperature=0.3, store=None)

    def state() -> tuple[str | None, str | None]:
        parameters = form.parameters(PROMPT, 3)
        return parameters.get("response_format", {}).get("type"), form.token_limit(parameters)[0]

    requests = []
    for limit, expected in (("max_completion_tokens", ("json_object", "max_tokens")), ("max_tokens", (None, None))):
        requests.insert(0, (form.parameters(PROMPT, 3), limit))
        for sent, name in requests * 2:
            assert form.avoid(refusal(param="response_format.type"), sent)
            assert form.avoid(refusal(message=f"{name} is unknown"), sent)
            assert state() == expected
    assert not form.avoid(refusal(param="temperature"), sent)
    assert not form.avoid(refusal(message="restore the image"), sent | {"store": False})
    assert form.parameters(PROMPT, 3) == {"temperature": 0.3}


def test_tokens_for_reasoning_grow_once_for_each_limit_that_was_sent() -> None:
    form = form_with()
    sent = [form.parameters(PROMPT, 3)]
    assert form.may_lower("max_completion_tokens")
    assert not form.allow_fewer_tokens(sent[0], REPLY)
    while form.allow_more_tokens(sent[-1], REPLY):
        assert all(form.allow_more_tokens(late, REPLY) for late in sent[::-1])
        sent.append(form.parameters(PROMPT, 3))
    assert [form.token_limit(one)[1] - REPLY for one in sent] == [0, FIRST_RESERVE, 4 * FIRST_RESERVE, MOST_RESERVE]
    assert not form.may_lower("max_completion_tokens")
    counting = {"temperature": 0, "store": False, "max_completion_tokens": PROMPT.most_reply_tokens(1)}
    assert form.for_counting(PROMPT) == counting
    assert not form_with(max_completion_tokens=50).may_lower("max_completion_tokens")


def test_the_images_of_a_request_only_become_fewer_unless_a_trial_ends() -> None:
    form = form_with()
    steps = [(form.try_fewer_images, 8, 8), (form.limit_images, 6, 6), (form.limit_images, 7, 6)]
    for change, count, expected in [*steps, (form.try_fewer_images, 9, 6), (form.try_fewer_images, 0, 1)]:
        change(count)
        assert form.most_images == expected
    form.restore_limit()
    assert form.most_images == 6


@pytest.mark.parametrize(("read", "text", "cut"), [(2291, 2000, Cut(2291, 2300)), (2292, 2000, None), (100, 0, None)])
async def test_a_request_is_cut_if_its_image_adds_fewer_tokens_than_to_a_short_one(read, text, cut) -> None:
    asked = []

    async def count_tokens(prompt: Prompt, images: list) -> int:
        asked.append(prompt)
        return ((text, read) if prompt is PROMPT else (40, 340))[len(images)]

    check = ContextCheck(PROMPT, count_tokens)
    for side, reported, requests in ((2, CHECKED_FROM - 1, 0), (2, CHECKED_FROM, 4), (2, 5000, 4), (3, 5000, 8)):
        found = await check.cut_of(np.zeros((side, side, 3), np.uint8), reported)
        assert (found, len(asked)) == (cut if requests else None, requests)


@pytest.mark.parametrize("channels", [1, 2, 3, 4])
def test_the_api_gets_exactly_the_pixels(channels: int) -> None:
    image = np.arange(15 * channels, dtype=np.uint8).reshape(3, 5, channels)[:, ::-1]
    sent = Image.open(io.BytesIO(base64.b64decode(data_url(image).partition(",")[2])))
    assert np.atleast_3d(sent).tolist() == image.tolist()
