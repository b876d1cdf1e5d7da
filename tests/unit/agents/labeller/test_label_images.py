"""Labelling a dataset reports its progress."""

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.label_images import label_dataset
from fedbus.data.dataset import DatasetManifest, ExampleEntry, write_dataset
from fedbus.data.image_format import ImageFormat
from tests.unit.agents.labeller.conftest import CLASSES, images


async def test_the_progress_begins_before_the_api_has_answered(labelling, tmp_path):
    pixels = images(1)
    form = ImageFormat(size=pixels.shape[1], channels=pixels.shape[3])
    header = DatasetManifest(name="photos", licence="none", notice="", image=form, classes=CLASSES)
    folder = tmp_path / "data"
    write_dataset(folder, header, [ExampleEntry(id="a", source="a.png")], pixels)
    shown = []
    spec = LabellingSpec(provider="openai")
    await label_dataset(folder, spec, labelling.settings, progress=lambda done, total: shown.append(done))
    assert shown == [0, 1]
