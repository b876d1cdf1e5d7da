"""A tiny text encoder, and made-up messages for sites."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from fedbus.preparing.models.pretrained import build_pretrained
from tests.conftest import BuiltOnce

CLASSES = ("meet", "prize", "won")
USUAL_COUNTS = dict.fromkeys(CLASSES, 60)


def write_messages(path: Path, seed: int, counts: Mapping[str, int] = USUAL_COUNTS) -> None:
    """Write a table of texts that mention their class among other words."""
    random = np.random.default_rng(seed)
    rows = []
    for name, count in counts.items():
        for _ in range(count):
            others = random.choice(["You", "have", "Shall", "we", "a", *CLASSES], 10)
            rows.append((" ".join(random.permutation([*others, name, name, name])), name))
    pd.DataFrame(rows, columns=["text", "label"]).to_csv(path, index=False)


def built_encoder(built_once: BuiltOnce) -> Path:
    """Return a folder with the model `encoder`, a `cache` in which it is built, and a link to these `artifacts`."""

    def build(folder: Path) -> None:
        import torch
        from transformers import DistilBertConfig, DistilBertModel

        from tests.unit.artifacts.test_text_classifier import SIZES, with_tokenizer

        torch.manual_seed(0)
        config = DistilBertConfig(dim=16, n_layers=1, n_heads=2, hidden_dim=8, **SIZES)
        DistilBertModel(config).save_pretrained(folder / "encoder")
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
            artifacts = build_pretrained(str(with_tokenizer(folder / "encoder")), CLASSES, takes_texts=True)
        (folder / "artifacts").symlink_to(artifacts)

    return built_once("text encoder", build)
