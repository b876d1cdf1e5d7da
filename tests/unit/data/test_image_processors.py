"""Images are prepared exactly as the image processors of transformers do it, which the same settings describe."""

from __future__ import annotations

import io
from typing import Any

import numpy as np
import pytest
import transformers
from PIL import Image
from transformers.models.auto.image_processing_auto import IMAGE_PROCESSOR_MAPPING_NAMES
from transformers.models.auto.modeling_auto import MODEL_FOR_IMAGE_CLASSIFICATION_MAPPING_NAMES
from transformers.utils import is_timm_available, is_torchvision_available

from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.image_processors import steps_of
from fedbus.data.images.decoding import read_image
from tests.unit.data.pictures import picture

OBLONG = picture(1, (67, 45))
"""Neither side is a multiple of the other, so that sizes must be rounded."""
PROCESSORS = {
    model_type: names
    for model_type, names in IMAGE_PROCESSOR_MAPPING_NAMES.items()
    if model_type in MODEL_FOR_IMAGE_CLASSIFICATION_MAPPING_NAMES
}
NAMES = sorted({names.get("pil") or names["torchvision"] for names in PROCESSORS.values()})
REJECTED = {"Donut", "Gemma3", "ImageGPT", "Perceiver", "Siglip2", "TextNet"}
SMALL: dict[str, list[dict[str, Any]]] = {
    "Beit": [{"size": 32, "do_center_crop": True, "crop_size": 27}],
    "Bit": [{"size": {"shortest_edge": 32}, "crop_size": 27}, {"size": 32, "crop_size": {"height": 20, "width": 27}}],
    "ConvNext": [{"size": 32}, {"size": {"shortest_edge": 33}, "crop_pct": 0.7, "resample": 2}],
    "DeiT": [{"size": {"height": 33, "width": 40}, "crop_size": 27}],
    "EfficientNet": [
        {"size": 32, "include_top": False, "rescale_offset": True, "rescale_factor": 1 / 127.5},
        {"size": 32, "do_normalize": False, "image_std": [0.47, 0.46, 0.45]},
    ],
    "Levit": [{"size": 32, "crop_size": 27}, {"size": {"height": 32, "width": 33}, "crop_size": 27}],
    "MobileViT": [{"size": 37, "crop_size": 32}, {"size": 37, "crop_size": 32, "do_flip_channel_order": False}],
    "PoolFormer": [
        {"size": 32, "crop_size": 27, "crop_pct": 0.95},
        {"size": {"height": 32, "width": 32}, "crop_size": 27},
        {"size": {"height": 32, "width": 40}, "crop_size": 27},
    ],
    "Segformer": [{"size": 32, "do_center_crop": True, "crop_size": 27}],
    "ViT": [
        {"size": [32, 33], "resample": 0, "rescale_factor": 1 / 127.5},
        {"size": 32, "do_rescale": False, "image_mean": [127.5] * 3, "image_std": [127.5] * 3},
        {"size": 32, "do_normalize": False},
    ],
}
"""Settings other than the defaults, by the prefix of the processor's class."""
CASES = [
    pytest.param(name, given, id=f"{name}-{number}")
    for name in NAMES
    if name.split("ImageProcessor")[0] not in REJECTED | {"PPLCNet", "TimmWrapper"}
    for number, given in enumerate([{}, *SMALL.get(name.split("ImageProcessor")[0], [])])
]


def prepared(settings: dict[str, Any], model_type: str = "") -> np.ndarray[Any, Any]:
    """Return the model's input [channels, height, width], made as `fedbus data prepare` and the clients do."""
    steps = steps_of(settings, model_type)
    assert steps.size is not None
    stream = io.BytesIO()
    OBLONG.save(stream, "PNG")
    image = read_image(stream, ImageFormat(size=steps.size, channels=3), steps.resizing)
    pixels = ((image / 255 - steps.mean) / steps.std).transpose(2, 0, 1)
    return pixels[::-1] if steps.swaps_channels else pixels


@pytest.mark.parametrize(("name", "given"), CASES)
def test_images_are_those_of_every_processor_for_classifiers(name: str, given: dict[str, Any]) -> None:
    processor = getattr(transformers, name)(**given)
    expected = processor(images=OBLONG, return_tensors="np")["pixel_values"][0]
    # One level of a pixel is at least 0.0039. The processors compute in float32.
    np.testing.assert_allclose(prepared({"image_processor_type": name, **given}), expected, atol=2e-5)
    if not given:
        saved = {key: value for key, value in processor.to_dict().items() if value is not None}
        assert steps_of(saved) == steps_of({"image_processor_type": name})


@pytest.mark.skipif(not is_torchvision_available(), reason="this processor needs torchvision")
def test_images_are_those_of_a_processor_for_torchvision_alone() -> None:
    expected = transformers.PPLCNetImageProcessor()(images=OBLONG, return_tensors="np")["pixel_values"][0]
    # torchvision rounds twice while it resizes, so that pixels can differ by 2 of 255 levels.
    assert np.abs(prepared({}, "pp_lcnet") - expected).max() <= 2.01 / 255 / 0.224


@pytest.mark.skipif(not (is_torchvision_available() and is_timm_available()), reason="this processor needs timm")
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("crop", [{"crop_pct": 0.95}, {"crop_pct": 0.9, "crop_mode": "squash"}, {"crop_pct": 1.0}])
def test_images_are_those_of_timm(crop: dict[str, Any]) -> None:
    settings = {"architecture": "resnet18", "pretrained_cfg": {"input_size": [3, 224, 224], **crop}}
    processor = transformers.TimmWrapperImageProcessor(**settings)
    np.testing.assert_allclose(prepared(settings), processor(OBLONG)["pixel_values"][0].numpy(), atol=2e-5)


def test_timm_rounds_what_it_crops() -> None:
    # 224 / 0.95 is 235. Half of the 11 pixels more are 5.5, of which torchvision makes 6.
    steps = steps_of({"architecture": "resnet18", "pretrained_cfg": {"crop_pct": 0.95}})
    assert (steps.size, steps.resizing) == ((224, 224), Resizing(3, 235, rounded="crop"))


@pytest.mark.parametrize("model_type", PROCESSORS)
def test_the_type_of_a_model_determines_the_processor_if_the_settings_do_not(model_type: str) -> None:
    names = PROCESSORS[model_type]
    expected = (names.get("pil") or names["torchvision"]).removesuffix("Pil")
    if expected.removesuffix("ImageProcessor") in REJECTED:
        with pytest.raises(PreparationError, match=f"like {expected}, which") as rejected:
            steps_of({"image_mean": [0.5]}, model_type)
        assert "preprocessor_config.json" in rejected.value.hint
    else:
        assert steps_of({"image_mean": [0.5]}, model_type).processor == expected


def test_old_names_and_sizes_mean_the_same() -> None:
    old = {"feature_extractor_type": "ConvNextFeatureExtractor", "size": 224, "crop_pct": 0.875, "resample": 3}
    steps = steps_of(old)
    assert (steps.processor, steps.size, steps.resizing) == ("ConvNextImageProcessor", (224, 224), Resizing(3, 256))
    assert steps_of({"image_processor_type": "ConvNextImageProcessorFast", "size": {"shortest_edge": 224}}) == steps
    # Earlier versions of fedbus exported this, which ConvNextImageProcessor refuses.
    exported = steps_of({**old, "size": {"height": 64, "width": 64}})
    assert (exported.processor, exported.size, exported.resizing) == ("ViTImageProcessor", (64, 64), Resizing(3))


def test_the_size_of_the_model_replaces_missing_sizes() -> None:
    for model_type in ("vit", "deit", "mobilenet_v2"):
        steps = steps_of({"resample": 3}, model_type, model_size=(32, 32))
        assert (steps.size, steps.resizing) == ((32, 32), Resizing(3))
    cropped = steps_of({"size": {"height": 36, "width": 36}}, "deit", model_size=(32, 32))
    assert (cropped.size, cropped.resizing) == ((32, 32), Resizing(3, whole=(36, 36)))


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"size": {"shortest_edge": 256}}, "images of varying shapes"),
        ({"size": {"shortest_edge": "large"}, "do_center_crop": True}, "invalid size: 'large'"),
        ({"size": {"height": "a", "width": None}}, "invalid size"),
        ({"size": {"longest_edge": 256}}, "invalid size"),
        ({"size": 100_000}, "invalid size: 100000"),
        ({"resample": 99}, "invalid resample: 99"),
        ({"rescale_factor": 0}, "invalid rescale_factor"),
        ({"image_std": [0.5, 0.5]}, "does not fit 3 channels"),
        ({"image_std": 0}, "does not fit"),
        ({"feature_extractor_type": "ConvNextFeatureExtractor", "size": 224, "crop_pct": 0}, "invalid crop_pct"),
        ({"image_processor_type": "MyProcessor"}, "like MyProcessor"),
        ({"architecture": "a", "pretrained_cfg": {"crop_mode": "border"}}, "adds borders"),
    ],
)
def test_settings_that_fedbus_cannot_follow_are_rejected_with_the_fix(settings: dict[str, Any], problem: str) -> None:
    with pytest.raises(PreparationError, match=problem) as rejected:
        steps_of(settings)
    assert "config.json" in rejected.value.hint


def test_an_image_that_is_too_narrow_to_crop_is_rejected() -> None:
    stream = io.BytesIO()
    Image.new("L", (20_000, 1)).save(stream, "PNG")
    with pytest.raises(ImageFileError, match=r"20000x1.*square"):
        read_image(stream, ImageFormat(size=224, channels=3), Resizing(3, 256))
