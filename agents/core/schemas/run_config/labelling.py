"""The settings of the labeller."""

from __future__ import annotations

from typing import Any, Literal

from pydantic import ConfigDict, ValidationInfo, field_validator, model_validator

from fedbus.agents.core.schemas.setting import setting
from fedbus.bus.schemas.values import Frozen

LabelSource = Literal["truth", "model", "recorded", "openai", "own"]
OWN_LABELLER: LabelSource = "own"
DEFAULT_LABEL_MODEL = "gpt-6-luna"
"""Model that labels images by default. Events and exported settings name their model, so a new default changes no old
run."""
CONVNEXT = "timm/convnext_tiny.fb_in22k_ft_in1k"
"""The image classifier that labels the photos of the main job."""
SIGLIP = "google/siglip2-base-patch16-224"
"""The model of images and texts that labels photos with the user's own classes."""
MAX_LABEL_MODEL = 1_000
"""Maximum characters of the name of a model that labels. It can be the path of a folder."""


class LabellingSpec(Frozen):
    """Source of the labels, and settings of the model that labels.

    The provider ``model`` can be written together with its model, as ``model:NAME``.
    """

    # ``_is_classifier`` has to see the default of ``model`` too.
    model_config = ConfigDict(validate_default=True)

    provider: LabelSource = setting(
        "truth",
        "Source of the labels: truth (the dataset's labels), model or model:NAME (an image classifier, or a model of "
        "images and texts, on the labeller's machine), recorded (a file), openai (a vision model behind an API) or "
        "own (your own agent).",
        option="--labeller",
        is_main=True,
        always_stored=True,
    )
    model: str = setting(
        DEFAULT_LABEL_MODEL,
        "With the labeller openai: the name of a vision model. With the labeller model: a name on the Hugging Face "
        f"hub, such as {CONVNEXT} for ImageNet's classes or {SIGLIP} for your own, or a folder written by "
        "save_pretrained.",
        max_length=MAX_LABEL_MODEL,
        option="--label-model",
        label="Model that labels",
        labellers=("model", "openai"),
        always_stored=True,
    )
    error_rate: float = setting(
        0.05,
        "With the labeller truth: fraction of labels replaced by wrong ones.",
        ge=0,
        le=1,
        default_text="0.05 for the bundled sample, 0 for other data",
        option="--label-noise",
        label="Wrong labels",
        labellers=("truth",),
        always_stored=True,
    )
    images_per_request: int = setting(
        5,
        "With the labeller openai: images in one request. Other servers than OpenAI's get one, unless "
        "FEDBUS_LABELLER_SEES_ALL_IMAGES is set.",
        ge=1,
        le=50,
        labellers=("openai",),
        always_stored=True,
    )
    concurrency: int = setting(
        4,
        "With the labeller openai: requests at the same time.",
        ge=1,
        le=64,
        option="--label-concurrency",
        labellers=("openai",),
        always_stored=True,
    )
    detail: Literal["low", "high"] = setting(
        "low",
        "With the labeller openai: resolution of the images, low or high.",
        option="--label-detail",
        labellers=("openai",),
        always_stored=True,
    )

    @model_validator(mode="before")
    @classmethod
    def _split_provider(cls, value: Any) -> Any:
        """Convert the provider ``model:NAME`` to the provider ``model`` and its model."""
        provider = value.get("provider") if isinstance(value, dict) else None
        if isinstance(provider, str) and provider.startswith("model:"):
            return {**value, "provider": "model", "model": provider.removeprefix("model:")}
        return value

    @field_validator("model")
    @classmethod
    def _is_classifier(cls, model: str, info: ValidationInfo) -> str:
        """Reject the default of the provider ``openai`` for the provider ``model``, which has none."""
        if info.data.get("provider") == "model" and model in ("", DEFAULT_LABEL_MODEL):
            raise ValueError(
                f"the labeller 'model' needs the name of an image classifier, such as {CONVNEXT}, or {SIGLIP} for your "
                "own classes"
            )
        return model
