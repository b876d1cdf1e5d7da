"""The layers of MobileNetV3 compute what its weights were trained for."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.artifacts.sources.mobilenet import IMAGE_SIDE, MobileNetV3, load_mobilenet, load_weights
from tests.support.hub import hub_model

IMAGENET_CLASSES = {
    "food/vegetables/broccoli": 937,
    "hobbies/music/string/violin": 889,
    "animals/mammals/cats/tiger": 292,
    "animals/mammals/equines/zebra": 340,
    "sports/basketball": 430,
}

THINGS = Path("/usr/share/tuxpaint/stamps")


@pytest.mark.large
@pytest.mark.skipif(not THINGS.exists(), reason="needs Debian's package tuxpaint-stamps-default")
def test_the_pretrained_head_recognises_things_of_imagenet() -> None:
    with hub_model(FEW_PHOTOS_MODEL):
        model, spec = MobileNetV3(load_weights()).eval(), load_mobilenet(["a", "b"]).describe(1).model_dump()
    for name, expected in IMAGENET_CLASSES.items():
        thing, photo = (
            Image.open(THINGS / f"{name}.png").convert("RGBA"),
            Image.new("RGB", (IMAGE_SIDE, IMAGE_SIDE), "white"),
        )
        thing.thumbnail((IMAGE_SIDE, IMAGE_SIDE))
        photo.paste(thing, ((IMAGE_SIDE - thing.width) // 2, (IMAGE_SIDE - thing.height) // 2), thing)
        pixels = (np.asarray(photo) / 255 - spec["mean"]) / spec["std"]
        assert model(torch.tensor(pixels).float().permute(2, 0, 1)[None]).argmax() == expected, name


def test_the_model_needs_class_names() -> None:
    with pytest.raises(ExportError, match="does not name its own classes"):
        load_mobilenet(None)
