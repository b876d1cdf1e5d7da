"""Count the photos that SigLIP labels, also with foreign classes: ``python -m benchmarks.labels.no_class CLONES``.

Each row has the class names of one set, and each column the test photos of one. The last row has four of the shop's
classes, so that its other fruit and vegetables are look-alikes of no class.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from benchmarks.labels.sets import SETS, Photos
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.labeller.siglip import Siglip
from fedbus.agents.labeller.zero_shot import ZeroShotClassifier
from fedbus.agents.runtime.feature_store import shared_features
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.decoding import read_image

FEW_CLASSES = ("Apple", "Avocado", "Leek", "Onion")
FORMAT = ImageFormat(size=224, channels=3)


def features_of(model: Siglip, photos: Photos) -> NDArray[np.float32]:
    """Return the features [n, width], from the cache if it has them."""
    return np.concatenate([model.image_features([read_image(photo, FORMAT, Resizing())]) for photo in photos])


def labelled_percent(model: Siglip, classes: Sequence[str], features: NDArray[np.float32]) -> str:
    """Return how many of the photos get a label with the default settings."""
    classifier = ZeroShotClassifier(model, classes, LabellerSettings().min_probability_of(SIGLIP), {})
    return f"{100 * np.mean([not answer.failure for answer in classifier.raw_labels(features)]):.0f}"


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    clones = parser.parse_args().clones
    model = Siglip(SIGLIP, shared_features())
    tested = {name: photo_set.photos(clones)[1] for name, photo_set in SETS.items()}
    features = {name: features_of(model, photos) for name, photos in tested.items()}
    print("| classes of |", " | ".join(SETS), "|")
    for name, photos in tested.items():
        classes = sorted(set(photos.values()))
        print(f"| {name} |", " | ".join(labelled_percent(model, classes, of_set) for of_set in features.values()), "|")

    is_wanted = np.isin(list(tested["shop"].values()), FEW_CLASSES)
    own = labelled_percent(model, FEW_CLASSES, features["shop"][is_wanted])
    others = labelled_percent(model, FEW_CLASSES, features["shop"][~is_wanted])
    print(f"{', '.join(FEW_CLASSES)}: {own} % of their photos get a label, and {others} % of the shop's others")


if __name__ == "__main__":
    main()
