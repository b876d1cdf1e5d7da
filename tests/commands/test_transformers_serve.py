"""Label photos through a real ``transformers serve``, which ignores the schema of the answer."""

from __future__ import annotations

import json
import re
from pathlib import Path

import numpy as np
import pytest
from huggingface_hub import hf_hub_download
from matplotlib.cbook import get_sample_data
from PIL import Image

from fedbus.data.dataset import DatasetManifest, ExampleEntry, write_dataset
from fedbus.data.image_format import ImageFormat
from tests.commands.conftest import Shell
from tests.support.hub import hub_model

MODEL = "HuggingFaceTB/SmolVLM-256M-Instruct"
PROCESSOR = "preprocessor_config.json"
CLASSES = ("banana", "flag", "bicycle")
SIDE = 224
AREAS = {"face": (130, 90, 400, 360), "flag": (0, 0, 150, 330)}
"""Two parts of a portrait that comes with matplotlib. The face is of none of the classes."""


def link_model(folder: Path) -> None:
    """Link to the model's files, but let it see a photo as one tile. By default, it computes 17."""
    with hub_model(MODEL):
        processor = Path(hf_hub_download(MODEL, PROCESSOR))
    folder.mkdir()
    for file in processor.parent.iterdir():
        if file != processor:
            (folder / file.name).symlink_to(file)
    (folder / PROCESSOR).write_text(json.dumps(json.loads(processor.read_text()) | {"do_image_splitting": False}))


def write_photos(folder: Path) -> None:
    with Image.open(get_sample_data("grace_hopper.jpg", asfileobj=False)) as portrait:
        pixels = np.stack([portrait.crop(area).resize((SIDE, SIDE)) for area in AREAS.values()])
    image = ImageFormat(size=SIDE, channels=3)
    manifest = DatasetManifest(name="photos", licence="public domain", notice="", image=image, classes=CLASSES)
    write_dataset(folder, manifest, [ExampleEntry(id=name, source=f"{name}.png") for name in AREAS], pixels)


@pytest.mark.timeout(400)
@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.full
async def test_a_real_server_labels_only_the_photo_that_shows_a_class(shell: Shell) -> None:
    link_model(shell.folder / "smolvlm")
    write_photos(shell.folder / "photos")
    # Most processors have to emulate the model's own type, bfloat16.
    serve = "transformers.cli.transformers serve smolvlm --host 127.0.0.1 --port 0 --device cpu --dtype float32"
    server = await shell.start_module(*serve.split(), HF_HUB_OFFLINE="1", OMP_NUM_THREADS="1")
    await server.says("CTRL+C", within_s=200)
    (address,) = re.findall(r"running on (http://127\.0\.0\.1:\d+)", server.said)

    label = "data labels run photos -o labels.json --model smolvlm --concurrency 1"
    cache = str(shell.folder / "labels.sqlite")
    shell.environment |= {"FEDBUS_LABELLER_CACHE": cache, "FEDBUS_LABELLER_REQUEST_TIMEOUT_S": "150"}
    labelling = await shell.start(*label.split(), OPENAI_BASE_URL=f"{address}/v1", OPENAI_API_KEY="any")
    assert await labelling.ended(within_s=180) == 0, labelling.said

    labels = json.loads((shell.folder / "labels.json").read_text())
    assert labels["matched"] == {"flag": "flag"}, labels
