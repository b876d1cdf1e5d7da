"""Find out from the settings of a Hugging Face image processor how it makes a model's input from an image.

This imitates the processor classes of transformers, so that fedbus can prepare images without that library. Each
special case below, and each default, copies the behaviour of the class that it names.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from math import inf, isfinite
from types import MappingProxyType
from typing import Any

from fedbus.data.errors import PreparationError
from fedbus.data.image_format import MAX_SIDE, Resizing, resampling_filters

PLAIN_PROCESSOR = "ViTImageProcessor"
"""Processor that resizes, crops and normalises images without special rules."""
TIMM_PROCESSOR = "TimmWrapperImageProcessor"
"""Processor of models from the library timm, which have its settings in their `config.json`."""
FILE_NAME = "preprocessor_config.json"
EXAMPLE_FILE = f'{{"image_processor_type": "{PLAIN_PROCESSOR}", "size": {{"height": 64, "width": 64}}}}'
"""Content of a `preprocessor_config.json` for a model of images with 64 x 64 pixels."""

Settings = Mapping[str, Any]
Sides = tuple[int, int]
"""Height and width in pixels."""

_HALF = (0.5, 0.5, 0.5)
_IMAGENET = {"image_mean": (0.485, 0.456, 0.406), "image_std": (0.229, 0.224, 0.225)}
_CLIP = {
    "image_mean": (0.48145466, 0.4578275, 0.40821073),
    "image_std": (0.26862954, 0.26130258, 0.27577711),
}
_CROP = {"do_center_crop": True, "default_to_square": False}
_BASE_SETTINGS = {
    "do_resize": True, "do_rescale": True, "do_normalize": True, "rescale_factor": 1 / 255, "resample": 2,
    "size": 224, "crop_size": 224, "image_mean": _HALF, "image_std": _HALF, "default_to_square": True,
}  # fmt: skip
_DEFAULTS: Mapping[str, Settings] = {
    PLAIN_PROCESSOR: {},
    "BeitImageProcessor": {"resample": 3},
    "BitImageProcessor": {"resample": 3, **_CROP, **_CLIP},
    "CLIPImageProcessor": {"resample": 3, **_CROP, **_CLIP},
    "ConvNextImageProcessor": {"resample": 3, "size": 384, "crop_pct": 224 / 256, "default_to_square": False},
    "DeiTImageProcessor": {"resample": 3, "size": 256, "do_center_crop": True},
    "EfficientNetImageProcessor": {"resample": 3, "size": 346, "crop_size": 289, "include_top": True},
    "LevitImageProcessor": {"resample": 3, **_CROP, **_IMAGENET},
    "MobileNetV1ImageProcessor": {"size": 256, **_CROP},
    "MobileNetV2ImageProcessor": {"size": 256, **_CROP},
    "MobileViTImageProcessor": {"resample": 3, "crop_size": 256, "do_flip_channel_order": True, **_CROP},
    "PPLCNetImageProcessor": {
        "resize_short": 256, "size_divisor": 1, "do_center_crop": True,
        "image_mean": (0.406, 0.456, 0.485), "image_std": (0.225, 0.224, 0.229),
    },
    "PoolFormerImageProcessor": {"resample": 3, "crop_pct": 0.9, **_CROP, **_IMAGENET},
    "PvtImageProcessor": {"resample": 3, **_IMAGENET},
    "SegformerImageProcessor": {"size": 512, **_IMAGENET},
    "SiglipImageProcessor": {"resample": 3, "size": {"height": 224, "width": 224}, "default_to_square": False},
    TIMM_PROCESSOR: {},
}  # fmt: skip
"""Settings that the classes of transformers use if a file does not have them, where they differ from `_BASE_SETTINGS`.

Other classes are rejected. They make images of varying shapes, or something else than images.
"""
_MODEL_TYPES = MappingProxyType(
    {
        model_type: f"{processor}ImageProcessor"
        for processor, model_types in {
            "Beit": "beit data2vec-vision",
            "Bit": "bit dinov2 focalnet hiera",
            "CLIP": "clip metaclip_2",
            "ConvNext": "convnext convnextv2 cvt regnet resnet",
            "DeiT": "deit",
            "Donut": "donut-swin",
            "EfficientNet": "efficientnet",
            "Gemma3": "shieldgemma2",
            "ImageGPT": "imagegpt",
            "Levit": "levit",
            "MobileNetV1": "mobilenet_v1",
            "MobileNetV2": "mobilenet_v2",
            "MobileViT": "mobilevit mobilevitv2",
            "PPLCNet": "pp_lcnet",
            "Perceiver": "perceiver",
            "PoolFormer": "poolformer",
            "Pvt": "pvt pvt_v2",
            "Segformer": "segformer",
            "Siglip": "siglip",
            "Siglip2": "siglip2",
            "TextNet": "textnet",
            "TimmWrapper": "timm_wrapper",
        }.items()
        for model_type in model_types.split()
    }
)
"""Processors of the image classifiers in transformers by model type, for files that do not name their processor.

Other types have the processor `PLAIN_PROCESSOR`.
"""
_TIMM_FILTERS = {"nearest": 0, "lanczos": 1, "bilinear": 2, "bicubic": 3, "box": 4, "hamming": 5}
"""Numbers of Pillow's resampling filters by their names in timm."""


_MIN_STD = 1e-6
"""Smallest standard deviation. Pixels have values of 0 to 1 or to 255, so theirs is far larger."""


@dataclass(frozen=True)
class ImageSteps:
    """What an image processor does with an image.

    Attributes:
        processor: name of its class in transformers.
        size: height and width of its result, or `None` if it does not resize images.
        resizing: how it resizes and crops the image.
        mean: for each channel; the result is (uint8/255 - mean) / std.
        std: for each channel.
        swaps_channels: it passes the channels to the model as blue, green, red. `mean` and `std` are in the order red,
            green, blue.
    """

    processor: str
    size: Sides | None
    resizing: Resizing
    mean: tuple[float, ...]
    std: tuple[float, ...]
    swaps_channels: bool = False


def image_steps(settings: Settings, config: Settings, channels: int) -> tuple[ImageSteps, Sides | None]:
    """Return what the image processor of a Hugging Face model does, and the height and width of its result.

    The size is `None` if neither `preprocessor_config.json` (`settings`) nor `config.json` (`config`) has one.

    Raises PreparationError if fedbus cannot prepare images like this processor.
    """
    size = config.get("image_size")
    model_size: Sides | None = (size, size) if isinstance(size, int) else None
    if isinstance(size, list | tuple) and len(size) == 2:
        model_size = (size[0], size[1])
    if "pretrained_cfg" in config:
        steps = steps_of({**config, "image_processor_type": TIMM_PROCESSOR}, channels=channels)
    elif settings:
        steps = steps_of(settings, config.get("model_type", ""), channels=channels, model_size=model_size)
    else:
        # The model has no image processor, so assume pixels from -1 to 1. `pixels_warning` reports this guess.
        half = [0.5] * channels
        steps = steps_of({"size": model_size, "image_mean": half, "image_std": half}, channels=channels)
        return steps, model_size
    return steps, steps.size or model_size


def steps_of(
    settings: Settings, model_type: str = "", *, channels: int = 3, model_size: Sides | None = None
) -> ImageSteps:
    """Return what an image processor with these settings does.

    Args:
        settings: content of `preprocessor_config.json`, or of the `config.json` of a timm model. A setting that is
            missing or null has the default of the processor's class.
        model_type: type of the model in its `config.json`. It determines the class if the settings do not name it.
        channels: number of channels of the model's images.
        model_size: height and width in the model's `config.json`. They replace default sizes.

    Raises PreparationError if a setting is invalid, or fedbus cannot prepare images like this processor.
    """
    name = _class_name(settings, model_type)
    if name not in _DEFAULTS:
        raise _unsupported_error(name, "makes something else than images of one size")
    if name == TIMM_PROCESSOR:
        return _timm_steps(settings, channels)
    stated = {key: value for key, value in settings.items() if value is not None}
    if name == "ConvNextImageProcessor" and "shortest_edge" not in _size(stated.get("size", 384), square=False):
        # This class does not accept a height and width. Earlier versions of fedbus exported such settings, and meant
        # the processor without special rules.
        name = PLAIN_PROCESSOR
        stated = {"resample": 3, **stated}
    defaults = {**_BASE_SETTINGS, **_DEFAULTS[name]}
    if model_size is not None and "size" in stated and "crop_size" not in stated:
        # The file states how to resize but not how to crop, so any crop should give the size that the model takes.
        defaults["crop_size"] = model_size
    merged = {**defaults, **stated}
    size, resizing = _RESIZINGS.get(name, _plain_resizing)(name, merged)
    if model_size not in (None, size) and "size" not in stated:
        # The size is only the class's default, and does not suit the model. Resize straight to the model's size.
        size = model_size
        resizing = Resizing(resizing.resample)
    mean, std = _statistics(name, merged, channels)
    swaps = name == "PPLCNetImageProcessor" or bool(merged.get("do_flip_channel_order"))
    return ImageSteps(name, size, resizing, mean, std, swaps and channels > 1)


def _class_name(settings: Settings, model_type: str) -> str:
    """Return the name of the processor's class without the endings of its variants."""
    name = settings.get("image_processor_type") or settings.get("feature_extractor_type")
    if not isinstance(name, str):
        timm = "pretrained_cfg" in settings and "architecture" in settings
        return TIMM_PROCESSOR if timm else _MODEL_TYPES.get(model_type, PLAIN_PROCESSOR)
    return name.replace("FeatureExtractor", "ImageProcessor").removesuffix("Fast").removesuffix("Pil")


def _plain_resizing(name: str, settings: Settings) -> tuple[Sides | None, Resizing]:
    """Return the size of the result and the steps to it: resize the image, then crop its centre."""
    resample = _filter(settings["resample"])
    crops = settings.get("do_center_crop") and name != "SegformerImageProcessor"
    crop = _sides(_size(settings["crop_size"], square=True), "crop_size") if crops else None
    if not settings["do_resize"]:
        return crop, Resizing(resample)
    size = _size(settings["size"], square=bool(settings["default_to_square"]))
    if size.keys() == {"shortest_edge"}:
        if crop is None:
            fix = f'write "do_center_crop": true and a "crop_size" into {FILE_NAME}'
            raise _unsupported_error(name, "makes images of varying shapes", fix)
        return crop, Resizing(resample, _pixels(size["shortest_edge"], "size"))
    whole = _sides(size, "size")
    if crop in (None, whole):
        return whole, Resizing(resample)
    return crop, Resizing(resample, whole=whole)


def _convnext_resizing(name: str, settings: Settings) -> tuple[Sides | None, Resizing]:
    """Crop a share of the image if the result has less than 384 pixels per side. Otherwise, keep all of it."""
    if not settings["do_resize"] or settings.get("do_center_crop"):
        return _plain_resizing(name, settings)
    edge = _pixels(_size(settings["size"], square=False)["shortest_edge"], "size")
    larger = _enlarged(edge, settings["crop_pct"])
    return (edge, edge), Resizing(_filter(settings["resample"]), larger if edge < 384 else None)


def _levit_resizing(name: str, settings: Settings) -> tuple[Sides | None, Resizing]:
    """Resize the shorter side to 256 pixels where the setting is 224, and others in proportion."""
    size = _size(settings["size"], square=False)
    if "shortest_edge" in size:
        size = {"shortest_edge": int((256 / 224) * _pixels(size["shortest_edge"], "size"))}
    return _plain_resizing(name, {**settings, "size": size})


def _poolformer_resizing(name: str, settings: Settings) -> tuple[Sides | None, Resizing]:
    """Enlarge the size by the share that is cropped. Equal height and width stand for the shorter side."""
    size = _size(settings["size"], square=False)
    if "shortest_edge" not in size and size.get("height") == size.get("width"):
        size = {"shortest_edge": size["height"]}
    size = {side: _enlarged(_pixels(value, "size"), settings["crop_pct"]) for side, value in size.items()}
    return _plain_resizing(name, {**settings, "size": size})


def _pplcnet_resizing(name: str, settings: Settings) -> tuple[Sides | None, Resizing]:
    """Resize the shorter side to `resize_short`, and round the longer one."""
    if settings["size_divisor"] != 1:
        raise _unsupported_error(name, "rounds sizes here", f'write "size_divisor": 1 into {FILE_NAME}')
    edge = {"size": {"shortest_edge": settings["resize_short"]}}
    size, resizing = _plain_resizing(name, {**settings, **edge})
    return size, Resizing(resizing.resample, resizing.shortest_edge, rounded="edge")


_RESIZINGS: Mapping[str, Callable[[str, Settings], tuple[Sides | None, Resizing]]] = {
    "ConvNextImageProcessor": _convnext_resizing,
    "LevitImageProcessor": _levit_resizing,
    "PoolFormerImageProcessor": _poolformer_resizing,
    "PPLCNetImageProcessor": _pplcnet_resizing,
}
"""Functions for the classes that do not resize as `_plain_resizing` does."""


def _timm_steps(settings: Settings, channels: int) -> ImageSteps:
    """Return the steps of `timm.data.create_transform` for evaluation."""
    config = settings.get("pretrained_cfg")
    if not isinstance(config, Mapping):
        config = {}
    stated = {key: value for key, value in config.items() if value}
    sides = stated.get("input_size", (3, 224, 224))
    if not isinstance(sides, list | tuple) or len(sides) != 3:
        raise _invalid_error("input_size", sides)
    height = _pixels(sides[1], "input_size")
    width = _pixels(sides[2], "input_size")
    size = height, width
    resample = _TIMM_FILTERS.get(stated.get("interpolation", "bicubic"))
    share = stated.get("crop_pct", 0.875)
    mode = stated.get("crop_mode", "center")
    if resample is None or mode not in ("center", "squash") or (mode == "center" and height != width):
        fix = 'write "crop_mode": "squash" and "interpolation": "bicubic" into config.json'
        raise _unsupported_error(TIMM_PROCESSOR, "adds borders or uses an unknown filter here", fix)
    whole = _enlarged(height, share), _enlarged(width, share)
    if mode == "center":
        resizing = Resizing(resample, whole[0], rounded="crop")
    elif whole == size:
        resizing = Resizing(resample)
    else:
        resizing = Resizing(resample, whole=whole, rounded="crop")
    mean = _per_channel(stated.get("mean", _IMAGENET["image_mean"]), channels)
    std = _per_channel(stated.get("std", _IMAGENET["image_std"]), channels, _MIN_STD)
    return ImageSteps(TIMM_PROCESSOR, size, resizing, mean, std)


def _statistics(name: str, settings: Settings, channels: int) -> tuple[tuple[float, ...], tuple[float, ...]]:
    """Return mean and std for pixels scaled to 0..1, converted from the processor's own factors."""
    normalises = settings["do_normalize"] and name != "MobileViTImageProcessor"
    mean = _per_channel(settings["image_mean"] if normalises else 0.0, channels)
    std = _per_channel(settings["image_std"] if normalises else 1.0, channels, _MIN_STD)
    factor = settings["rescale_factor"] if settings["do_rescale"] else 1.0
    if not isinstance(factor, int | float) or not 0 < factor < float("inf"):
        raise _invalid_error("rescale_factor", factor)
    if name == "EfficientNetImageProcessor":
        if settings["do_rescale"] and settings.get("rescale_offset"):
            mean = tuple(value + 1 for value in mean)
        if settings["include_top"]:
            # This class divides by the standard deviation a second time.
            again = _per_channel(settings["image_std"], channels, _MIN_STD)
            std = tuple(value * other for value, other in zip(std, again, strict=True))
    # (pixel * factor - mean) / std equals (pixel / 255 - mean / scale) / (std / scale).
    # For the usual factor, 1/255, the scale is exactly 1, so that mean and std are not changed by rounding.
    scale = 255 * float(factor)
    return tuple(value / scale for value in mean), tuple(value / scale for value in std)


def _per_channel(value: object, channels: int, minimum: float = -inf) -> tuple[float, ...]:
    """Return a valid mean or std for each channel, or raise PreparationError. A single number applies to all."""
    values = tuple(value) if isinstance(value, list | tuple) else (value,)
    if len(values) == 1:
        values *= channels
    valid = all(isinstance(number, int | float) and isfinite(number) and number >= minimum for number in values)
    if len(values) != channels or not valid:
        raise PreparationError(
            f"the processor's mean or std {value!r} does not fit {channels} channels",
            hint=f"write {channels} numbers into {FILE_NAME}",
        )
    return tuple(float(number) for number in values)


def _size(value: object, *, square: bool) -> dict[str, Any]:
    """Return a size in the notation of transformers 5: a height and width, or the length of the shorter side.

    A single number stands for both height and width if `square` is true, and else for the shorter side.
    """
    if isinstance(value, Mapping):
        # Files can have all possible keys, with null for those that do not apply.
        return {str(key): length for key, length in value.items() if length is not None}
    if isinstance(value, list | tuple) and len(value) == 2:
        return {"height": value[0], "width": value[1]}
    return {"height": value, "width": value} if square else {"shortest_edge": value}


def _sides(size: Mapping[str, Any], setting: str) -> Sides:
    if size.keys() != {"height", "width"}:
        raise _invalid_error(setting, dict(size))
    return _pixels(size["height"], setting), _pixels(size["width"], setting)


def _pixels(value: object, setting: str) -> int:
    if not isinstance(value, int) or not 1 <= value <= 2 * MAX_SIDE:
        raise _invalid_error(setting, value)
    return value


def _enlarged(length: int, share: object) -> int:
    """Return the length of which `length` is this share."""
    if not isinstance(share, int | float) or not 0.1 <= share <= 1:
        raise _invalid_error("crop_pct", share)
    return int(length / share)


def _filter(value: object) -> int:
    if not isinstance(value, int) or value not in resampling_filters():
        raise _invalid_error("resample", value)
    return value


def _invalid_error(setting: str, value: object) -> PreparationError:
    return PreparationError(
        f"the image processor has an invalid {setting}: {value!r}", hint=f"correct {FILE_NAME}, such as {EXAMPLE_FILE}"
    )


def _unsupported_error(name: str, problem: str, fix: str = "") -> PreparationError:
    other = f"if the model takes images of one size, write {EXAMPLE_FILE} with their size into {FILE_NAME}"
    return PreparationError(f"fedbus cannot prepare images like {name}, which {problem}", hint=fix or other)
