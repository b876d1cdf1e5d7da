"""Tiny photos of three classes for sites, and a SigLIP that knows most of them. Neither needs torch.

Each class has a usual and a rare colour. The teacher is right about the usual one, and takes the rare one for another
class. So it gets ``TEACHER_ACCURACY``, and one label for each colour makes a model that is always right.
"""

from __future__ import annotations

import csv
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageColor
from safetensors.numpy import load_file, save_file

from fedbus.agents.core.learning.class_sums import unit_rows
from fedbus.agents.labeller.zero_shot import captions_of
from fedbus.artifacts.encoders.graph import encoder_graph
from fedbus.artifacts.encoders.siglip_layers import image_encoder
from fedbus.artifacts.siglip.files import SiglipFiles
from fedbus.artifacts.siglip.texts import embed_texts
from fedbus.sites.photos.review_page import list_file
from tests.support.tiny_siglip import SIDE, WIDTH, write_siglip

CLASSES = ("red", "lime", "blue")
"""The only names that the SigLIP can read. A renamed class needs one of them as its description."""
_RARE_COLOURS = ("magenta", "yellow", "white")
_COLOURS = np.array([ImageColor.getrgb(name) for name in (*CLASSES, *_RARE_COLOURS)])
PERIOD = 12
"""Photo number ``n`` has the class ``n % 3``. The last three of each twelve have the rare colour."""
TEACHER_ACCURACY = 0.75
_NOISE = 8
_GRAIN = 12
"""With less, a site would take some photos for copies of each other."""
_SCALE, _BIAS = 30.0, -10.0


def class_of(photo: int | str | Path) -> str:
    """Return the true class of a photo, from its number or its file's name."""
    number = photo if isinstance(photo, int) else int(Path(photo).stem.rpartition("-")[2])
    return CLASSES[number % len(CLASSES)]


def is_rare(number: int) -> bool:
    """Return whether the teacher is wrong about this photo."""
    return number % PERIOD >= PERIOD - len(CLASSES)


def photo(number: int) -> NDArray[np.uint8]:
    """Return the pixels. No two photos are equal."""
    colour = _COLOURS[number % len(CLASSES) + len(CLASSES) * is_rare(number)]
    random = np.random.default_rng(number)
    noise = random.normal(0, _NOISE, 3) + random.normal(0, _GRAIN, (SIDE, SIDE, 1))
    pixels: NDArray[np.uint8] = (colour + noise).clip(0, 255).astype(np.uint8)
    return pixels


def write_photos(folder: Path, numbers: Iterable[int], *, in_class_folders: bool = False) -> Path:
    """Write files such as ``photo-0007.png``, and return the folder. Give each site a range of its own."""
    for number in numbers:
        parent = folder / class_of(number) if in_class_folders else folder
        parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(photo(number)).save(parent / f"photo-{number:04}.png")
    return folder


def rows_of(file: Path) -> list[dict[str, str]]:
    with file.open(newline="", encoding="utf-8-sig") as stream:
        return [*csv.DictReader(stream)]


def label_in_csv(site_folder: Path, numbers: Iterable[int], instead: Mapping[int, str] | None = None) -> None:
    """Give photos their true classes in a site's label list, or those in ``instead``."""
    labels = {f"photo-{number:04}.png": (instead or {}).get(number, class_of(number)) for number in numbers}
    rows = rows_of(file := list_file(site_folder))
    for row in rows:
        if row["file"] in labels:
            row.update(label=labels.pop(row["file"]), given_by="person")
    assert not labels
    edited = site_folder / "edited.csv"
    with edited.open("w", newline="") as stream:
        writer = csv.DictWriter(stream, rows[0])
        writer.writeheader()
        writer.writerows(rows)
    edited.replace(file)


def write_teacher(folder: Path, names: Sequence[str] = CLASSES) -> Path:
    """Write the SigLIP into a new folder, for ``--model``, and return that. Its texts' last layer is solved for.

    Each of ``names`` must contain its class, and be short.
    """
    write_siglip(folder)
    _change(folder, np.eye(WIDTH))
    files = SiglipFiles(str(folder))
    texts = embed_texts(files, captions_of(names, {}), threads=1)
    features = _features(files, [photo(number) for number in range(4 * PERIOD)])
    guesses = [(number - is_rare(number)) % len(CLASSES) for number in range(len(features))]
    # The ridge keeps the captions close to the photos, so that their cosines are large.
    gram = features.T @ features + 0.3 * np.eye(WIDTH)
    captions = unit_rows(np.linalg.solve(gram, features.T @ np.eye(len(CLASSES))[guesses]).T)
    of_broad_names = np.tile(-features.mean(axis=0), (len(texts) - len(CLASSES), 1))
    _change(folder, np.linalg.lstsq(texts, np.vstack([captions, of_broad_names]), rcond=1e-5)[0].T)
    return folder


def _features(files: SiglipFiles, photos: Sequence[NDArray[np.uint8]]) -> NDArray[np.float64]:
    inputs = np.ascontiguousarray(np.transpose(photos, (0, 3, 1, 2)) / 127.5 - 1, np.float32)
    graph = encoder_graph(image_encoder(files.weights, files.of_images), inputs.shape[1:])
    return unit_rows(graph.run([inputs], threads=1).astype(np.float64))


def _change(folder: Path, text_head: NDArray[np.floating]) -> None:
    file = folder / "model.safetensors"
    changes = {
        "text_model.head.weight": text_head,
        "text_model.head.bias": np.zeros(WIDTH),
        "logit_scale": np.log([_SCALE]),
        "logit_bias": np.array([_BIAS]),
    }
    weights = load_file(file) | {name: np.ascontiguousarray(value, np.float32) for name, value in changes.items()}
    save_file(weights, file, {"format": "pt"})
