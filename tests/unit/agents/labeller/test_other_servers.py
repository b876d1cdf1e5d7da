"""Servers other than OpenAI's, which may ignore parameters, or cut requests without an error."""

from __future__ import annotations

import json
from typing import Any

import pytest

from fedbus.agents.core.labels.errors import ApiRefusedError, ContextTooSmallError, UnreadableRepliesError
from fedbus.agents.labeller.context_check import CHECKED_FROM, needed_context
from fedbus.agents.labeller.openai_provider import MAX_STRAY_REPLIES
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.request_form import RequestForm
from fedbus.agents.labeller.settings import LabellerSettings, is_openai
from tests.unit.agents.labeller.conftest import CLASSES, Labelling
from tests.unit.agents.labeller.label_server import Answered, LabelServer, completion, system_text
from tests.unit.agents.labeller.providers import Provider

IMAGE_TOKENS = 768
MANY_CLASSES = (*CLASSES, *(f"thing {index:03}" for index in range(996)))


@pytest.fixture(autouse=True)
def unknown_server(labelling: Labelling) -> None:
    labelling.settings = labelling.settings.model_copy(update={"sees_all_images": False})


def silently_cutting(context: int, how: str = "images") -> Provider:
    """Imitate Ollama, whose model answers with the first class about what it has not seen."""

    def answer(request: dict[str, Any], pixels: list[int]) -> Answered:
        text_tokens = len(system_text(request)) // 3
        fitting = min(len(pixels), max(0, context - text_tokens) // IMAGE_TOKENS)
        tokens = text_tokens + len(pixels) * IMAGE_TOKENS
        if tokens > context:
            tokens = {"images": text_tokens + fitting * IMAGE_TOKENS, "start": context, "half": context // 2}[how]
        dropped = len(pixels) - fitting
        seen = [0] * dropped + pixels[dropped:]
        answers = {f"image_{number}": CLASSES[pixel % 4] for number, pixel in enumerate(seen, 1)}
        return Answered(200, completion(json.dumps(answers)) | {"usage": {"prompt_tokens": tokens}})

    return answer


async def test_no_image_is_dropped_because_each_has_its_own_request(labelling: Labelling, server: LabelServer):
    labelling.classes = MANY_CLASSES[:100]
    server.provider = silently_cutting(4096)
    result = await labelling.label(*range(20), images_per_request=5)
    assert result.labels == (0, 1, 2, 3) * 5
    assert server.requests[0]["messages"][-1]["content"][-1]["type"] == "image_url"


@pytest.mark.parametrize("how", ["images", "start", "half"])
@pytest.mark.parametrize("context", [2048, 4096])
async def test_a_cut_request_names_the_needed_context_and_caches_nothing(
    labelling: Labelling, server: LabelServer, context: int, how: str
):
    labelling.classes = MANY_CLASSES
    server.provider = silently_cutting(context, how)
    with pytest.raises(ContextTooSmallError) as raised:
        await labelling.label(1, 2, 3)
    assert "OLLAMA_CONTEXT_LENGTH=8192" in raised.value.hint
    server.provider = silently_cutting(8192, how)
    assert (await labelling.label(1, 2, 3)).labels == (1, 2, 3)


def counting_thoughts(server: Provider, *, of_photo: int, of_text: int) -> Provider:
    """Imitate Ollama until September 2026. With a schema, it counts a model's thoughts as a part of the prompt."""

    def answer(request: dict[str, Any], pixels: list[int]) -> Answered | None:
        answered = server(request, pixels)
        has_all_classes = "beagle" in system_text(request)
        thoughts = of_text if has_all_classes and not pixels else of_photo
        if request["max_tokens"] <= thoughts:
            answered.content["choices"] = completion("", finish_reason="length")["choices"]
        elif "response_format" in request:
            answered.content["usage"]["prompt_tokens"] += thoughts
        return answered

    return answer


@pytest.mark.parametrize(("of_photo", "of_text"), [(150, 700), (10, 40)])
async def test_a_model_that_thinks_passes_the_check(
    labelling: Labelling, server: LabelServer, of_photo: int, of_text: int
):
    labelling.classes = MANY_CLASSES[:100]
    server.provider = counting_thoughts(silently_cutting(4096), of_photo=of_photo, of_text=of_text)
    assert (await labelling.label(1, 2, 3)).labels == (1, 2, 3)


async def test_thoughts_do_not_hide_a_dropped_image(labelling: Labelling, server: LabelServer):
    labelling.classes = MANY_CLASSES
    server.provider = counting_thoughts(silently_cutting(4096), of_photo=50, of_text=0)
    with pytest.raises(ContextTooSmallError) as raised:
        await labelling.label(1)
    assert f"read only {len(system_text(server.requests[0])) // 3} tokens" in raised.value.message


def test_no_advised_context_is_below_the_default_of_ollama():
    assert needed_context(Prompt(CLASSES), too_small=CHECKED_FROM) == 4096


async def test_the_advised_context_has_room_for_a_large_image(labelling: Labelling, server: LabelServer):
    labelling.classes = MANY_CLASSES[:400]

    def drop_large_image(request: dict[str, Any], pixels: list[int]) -> Answered:
        text = len(system_text(request)) // 3
        whole = text + 3_500 * len(pixels)
        return Answered(200, completion("beagle") | {"usage": {"prompt_tokens": whole if whole <= 4096 else text}})

    server.provider = drop_large_image
    with pytest.raises(ContextTooSmallError) as raised:
        await labelling.label(1)
    assert "OLLAMA_CONTEXT_LENGTH=8192" in raised.value.hint


@pytest.mark.parametrize(("tokens", "checks"), [(CHECKED_FROM - 1, 0), (CHECKED_FROM, 4)])
async def test_only_long_prompts_are_checked_and_only_once(
    labelling: Labelling, server: LabelServer, tokens: int, checks: int
):
    server.always = f'usage{{"prompt_tokens": {tokens}}}'
    assert (await labelling.label(0, 1, 2, 3)).labels == (0, 1, 2, 3)
    assert len(server.requests) == 4 + checks


async def test_a_refusal_of_a_long_prompt_names_the_needed_context(labelling: Labelling, server: LabelServer):
    labelling.classes = MANY_CLASSES
    server.provider = lambda _, __: Answered(400, {"error": {"message": "exceeds the available context size"}})
    with pytest.raises(ApiRefusedError) as raised:
        await labelling.label(0)
    assert "8192" in raised.value.hint


@pytest.mark.parametrize(
    ("address", "images", "limit"),
    [
        (None, 5, "max_completion_tokens"),
        ("https://eu.api.openai.com/v1", 5, "max_completion_tokens"),
        ("http://127.0.0.1:11434/v1", 1, "max_tokens"),
    ],
)
def test_the_address_decides_the_number_of_images_and_the_name_of_the_token_limit(
    address: str | None, images: int, limit: str
):
    assert LabellerSettings(openai_base_url=address).images_per_request(5) == images
    parameters = RequestForm(own={}, reasoning_effort=None, is_openai=is_openai(address)).parameters(Prompt(CLASSES), 1)
    assert [name for name in parameters if name.startswith("max_")] == [limit]


@pytest.mark.parametrize(
    ("text", "label"),
    [
        (" Image_1: Beagle", 1),
        ("**Image 1:** beagles.", 1),
        ("The image shows a school bus.", 3),
        ("This is a photo of a goldfish.", 2),
        ("<think>A goldfish?</think>Tabby", 0),
        ('{"class": "beagle"}', 1),
        ("I don't know", None),
        ("Black zebra.", None),
        (" Image: [image_1]", None),
        ("This is not a beagle.", None),
        ("A child is waiting for the school bus.", None),
        ("beagle\ngoldfish\nschool bus", None),
        ("Image_1: beagle\nImage_2: goldfish", None),
    ],
)
async def test_a_reply_about_one_image_is_matched_without_guessing_or_asking_again(
    labelling: Labelling, server: LabelServer, text: str, label: int | None
):
    server.provider = lambda _, __: Answered(200, completion(text))
    assert (await labelling.label(0)).labels == (label,)
    assert len(server.requests) == 1


async def test_a_text_that_was_cut_off_gives_no_label(labelling: Labelling, server: LabelServer):
    server.provider = lambda _, __: Answered(200, completion("goldfish", finish_reason="length"))
    assert (await labelling.label(0)).labels == (None,)


async def test_a_model_that_never_names_a_class_is_stopped(labelling: Labelling, server: LabelServer):
    server.provider = lambda _, __: Answered(200, completion("What a nice picture."))
    with pytest.raises(UnreadableRepliesError, match=r"no class.*'What a nice") as raised:
        await labelling.label(*range(60), concurrency=1)
    assert len(server.requests) <= MAX_STRAY_REPLIES + 1
    assert "fewer" not in raised.value.hint


def test_a_long_list_keeps_only_the_synonyms_that_tell_classes_apart():
    system = Prompt(("Cardigan, Welsh corgi", "cardigan, jacket", *MANY_CLASSES)).system
    assert "\nCardigan, Welsh corgi; cardigan, jacket; tabby; beagle;" in system


def test_the_token_limit_never_grows_back_to_one_that_did_not_fit_the_context():
    form, prompt = RequestForm(own={}, reasoning_effort=None, is_openai=False), Prompt(CLASSES)
    reply_tokens = prompt.most_reply_tokens(1)
    assert form.allow_more_tokens(form.parameters(prompt, 1), reply_tokens)
    refused = form.parameters(prompt, 1)
    assert form.allow_fewer_tokens(refused, reply_tokens)
    assert not form.allow_more_tokens(form.parameters(prompt, 1), reply_tokens)
    assert form.parameters(prompt, 1)["max_tokens"] < refused["max_tokens"]
