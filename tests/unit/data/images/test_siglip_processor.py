"""A SigLIP is built without torch only if its image processor fits its layers.

The other tests of SigLIP are in ``tests/unit/artifacts``, whose fixtures load torch.
"""

import json
from pathlib import Path

import pytest

from fedbus.artifacts.siglip.build import SiglipBuild
from fedbus.artifacts.siglip.files import NeedsTorchError, SiglipFiles
from tests.support.tiny_siglip import SIDE, write_siglip


@pytest.mark.parametrize("change", [{"do_flip_channel_order": True}, {"size": {"height": SIDE, "width": 2 * SIDE}}])
def test_a_processor_that_swaps_colours_or_has_another_size_needs_torch(tmp_path: Path, change: dict) -> None:
    SiglipBuild(SiglipFiles(str(write_siglip(tmp_path / "usual"))))
    file = write_siglip(tmp_path / "changed") / "preprocessor_config.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | change))
    with pytest.raises(NeedsTorchError, match=file.name):
        SiglipBuild(SiglipFiles(str(file.parent)))
