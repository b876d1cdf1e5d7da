"""Announce a job's downloads and disk space, and install its large packages. This runs in a checkout."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import NamedTuple

from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP, LabellingSpec
from fedbus.agents.labeller.known_models import traits_of
from fedbus.agents.runtime.machine import cache_folder
from fedbus.preparing.models.pretrained import DEFAULT_MODEL

_DOWNLOADS = {DEFAULT_MODEL: "ViT-base (350 MB)", SIGLIP: "SigLIP 2 (1.5 GB)", CONVNEXT: "ConvNeXt-tiny (115 MB)"}
_MODEL_GB = {SIGLIP: 2, CONVNEXT: 0}
_PHOTOS_PER_GB = 1_250
_MANY_PHOTOS = 500


class Needs(NamedTuple):
    """What decides on the downloads and the disk space of a job."""

    model: str
    labelling: LabellingSpec
    photos: int
    is_example: bool

    @property
    def needs_torch(self) -> bool:
        """Whether the job needs PyTorch. Of the students, only SigLIP is built without it."""
        return self.model != SIGLIP or any(traits_of(model).needs_torch for model in self._models)

    @property
    def _models(self) -> list[str]:
        teachers = [self.labelling.model] if self.labelling.provider == "model" else []
        return list(dict.fromkeys([self.model, *teachers]))

    def in_words(self) -> list[str]:
        """Return the lines that announce the job."""
        downloads = [_DOWNLOADS.get(model, model) for model in self._models if not os.path.isdir(model)]
        if self.is_example:
            downloads.append("pictures from Debian (16 MB)")
        models_gb = sum(_MODEL_GB.get(model, 1) for model in self._models)
        packages_gb = 2
        with_cuda = ""
        if self.needs_torch:
            downloads.insert(0, "PyTorch (600 MB, or 3.6 GB with CUDA)")
            packages_gb = 5
            with_cuda = "; 5 GB more with CUDA (docs/start/install.md#pytorch)"
        disk_gb = packages_gb + models_gb + self.photos // _PHOTOS_PER_GB
        lines = [
            f"Distillation: {self.model} learns from the photos of simulated users.",
            f"  downloads, once: {', '.join(downloads)}",
            f"  disk: about {disk_gb} GB, here and in {cache_folder().parent}{with_cuda}",
            "  time: some minutes to set up and to build the model; a long run then estimates the rest on this machine",
        ]
        if self.labelling.provider == "openai":
            lines.append(f"  the API receives {self.photos} photos; OpenAI charges for them (docs/browsers/labels.md)")
        if self.photos > _MANY_PHOTOS:
            lines.append("USERS=10 is shorter. After Ctrl-C, the same command continues.")
        return lines

    def install(self) -> None:
        """Install Chromium, the page and the large packages. A failed step prints its error, and ends this program."""
        chromium = ["sh", ".ci/needs.sh", "chromium", "demo", os.environ.get("ARGS", "")]
        setup = [os.environ["MAKE"], "--silent", "setup-export" if self.needs_torch else "setup"]
        for command in (chromium, setup):
            if code := subprocess.call(command):
                sys.exit(code)
