"""Measure what visitors teach ViT-base with photos of birds: ``python -m benchmarks.visitors [--tabs 30]``.

Each visitor has three photos. The figures are the agreement with the labels of photos that no visitor had. The default
limits of updates were chosen on the photos of the seeds 10 and 11.
"""

from __future__ import annotations

import argparse
import asyncio

from benchmarks.visitors.birds import CLASSES, bird_photos, decoded
from benchmarks.visitors.rounds import Crowd, in_groups
from benchmarks.visitors.tabs import teach_in_tabs
from fedbus.preparing.models.pretrained import DEFAULT_MODEL, build_pretrained

VISITORS = 50
PHOTOS = 3
HELD_OUT = 6 * len(CLASSES)


async def measure(tabs: int | None) -> None:
    """Print the agreement of the base model and of the last one."""
    artifacts = build_pretrained(DEFAULT_MODEL, report=print)
    crowd = Crowd(artifacts, decoded(bird_photos(HELD_OUT, 1), artifacts))
    photos = bird_photos(PHOTOS * (tabs or VISITORS), 0)
    if tabs:
        runs = {f"{tabs} tabs": [model for _, model in await teach_in_tabs(artifacts, photos, tabs)]}
    else:
        visitors = in_groups(decoded(photos, artifacts), PHOTOS)
        runs = {
            "honest": await crowd.teach(visitors),
            "one in five hostile": await crowd.teach(visitors, has_enemy=True),
        }
    for name, (base, *models) in runs.items():
        before = await crowd.accuracy(base)
        after = await crowd.accuracy(models[-1])
        print(f"{name}: {before:.1%} → {after:.1%} of {HELD_OUT} photos, after {len(models)} rounds")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--tabs", type=int, help=f"visitors in Chromium; default: {VISITORS} with the native engine")
    asyncio.run(measure(parser.parse_args().tabs))
