"""Choose the content of `preprocessor_config.json` for an image model that is exported in Hugging Face's layout.

transformers must prepare images from these settings exactly as fedbus did for the training. The manifest of the
artifacts records both how fedbus did it and, in `base`, the settings of the pretrained model that it started from.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.manifest_migration import upgraded_base
from fedbus.artifacts.model_input import input_of
from fedbus.data.errors import PreparationError
from fedbus.data.image_format import Resizing
from fedbus.data.image_processors import PLAIN_PROCESSOR, steps_of


def processor_settings(manifest: ArtifactManifest) -> dict[str, Any]:
    """Return the settings of an image processor that prepares images as in the training.

    These are the ``plain_settings``, unless the training has followed a special rule of the pretrained model's own
    processor.
    """
    resizing = input_of(manifest).resizing
    plain = plain_settings(manifest)
    size = {"height": manifest.images.height, "width": manifest.images.width}
    original = upgraded_base(manifest.base, manifest.model).get("processor")
    if not original or not isinstance(original, dict):
        return plain
    for settings in (original, {**original, "size": size, "crop_size": size}):
        if faithful := _if_faithful(settings, manifest, resizing):
            swaps_channels = steps_of(faithful, channels=manifest.images.channels).swaps_channels
            has_special_rule = swaps_channels or not _if_faithful(plain, manifest, resizing)
            return faithful if has_special_rule else plain
    return plain


def plain_settings(manifest: ArtifactManifest) -> dict[str, Any]:
    """Return settings for a processor without special rules. They rely on no default, as these differ by library."""
    resizing = input_of(manifest).resizing
    facts = manifest.images
    size = {"height": facts.height, "width": facts.width}
    return {
        "image_processor_type": PLAIN_PROCESSOR,
        "do_convert_rgb": facts.channels == 3,
        "do_resize": True,
        **_size_settings(resizing, size),
        "do_rescale": True,
        "rescale_factor": 1 / 255,
        "do_normalize": True,
        "image_mean": list(facts.mean),
        "image_std": list(facts.std),
    }


def _if_faithful(settings: Mapping[str, Any], manifest: ArtifactManifest, resizing: Resizing) -> dict[str, Any] | None:
    """Return the settings with an explicit class of processor, or `None` unless they prepare images as in training."""
    facts = manifest.images
    config = manifest.base.get("config")
    model_type = str(config.get("model_type", "")) if isinstance(config, dict) else ""
    try:
        steps = steps_of(settings, model_type, channels=facts.channels)
    except PreparationError:
        return None
    resizes_alike = steps.size == (facts.height, facts.width) and steps.resizing == resizing
    normalises_alike = steps.mean == facts.mean and steps.std == facts.std
    if not resizes_alike or not normalises_alike:
        return None
    # transformers may choose another class than old settings name, with other defaults. So name the class and the
    # resampling filter explicitly, and drop the obsolete key for the class.
    kept = {key: value for key, value in settings.items() if key != "feature_extractor_type"}
    return {**kept, "image_processor_type": steps.processor, "resample": resizing.resample}


def _size_settings(resizing: Resizing, size: Mapping[str, int]) -> dict[str, Any]:
    """Return the settings of `PLAIN_PROCESSOR` that resize and crop an image to this height and width."""
    settings: dict[str, Any] = {"size": size}
    # The default filter, which is bilinear, need not be written.
    if resizing.resample != Resizing.resample:
        settings["resample"] = resizing.resample
    if resizing.shortest_edge is not None:
        settings["size"] = {"shortest_edge": resizing.shortest_edge}
    elif resizing.whole is not None:
        # The image is stretched to this height and width before its centre is cropped.
        settings["size"] = dict(zip(("height", "width"), resizing.whole, strict=True))
    if settings["size"] != size:
        settings |= {"do_center_crop": True, "crop_size": size}
    return settings
