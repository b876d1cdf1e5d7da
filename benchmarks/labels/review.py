"""Measure how long the review page waits for a new order after a label: ``python -m benchmarks.labels.review``.

The time is that of the page's request to its server. It stores the label, computes guesses and order, and writes the
CSV file. The photos are random, with embeddings as wide as SigLIP 2's.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import tempfile
import time
from statistics import median

import httpx2

from benchmarks.common import report
from fedbus.labels.label_list import LabelList
from fedbus.labels.messages import NewCorrection, NewCorrections, Review, Saved
from fedbus.labels.server import review_page
from tests.support.label_lists import grouped_photos, listed

WIDTH = 768


async def label_times(labels: LabelList, count: int) -> list[float]:
    """Label this many photos in the page's order, and return the seconds of each request."""
    async with review_page(labels) as address, httpx2.AsyncClient(timeout=120, trust_env=False) as client:
        page, _, token = address.partition("#token=")
        url = httpx2.URL(page).join("labels")
        client.headers["authorization"] = f"Bearer {token}"
        review = Review.model_validate_json((await client.get(url)).content)
        advice = review.advice
        seconds = []
        for _ in range(count):
            photo, following = (review.photos[index] for index in advice.order[:2])
            number = int(photo.file.removeprefix("train/").removesuffix(".jpg"))
            correction = NewCorrection(photo=photo.id, label=review.classes[number % len(review.classes)])
            new = NewCorrections(corrections=(correction,), looking_at=following.id)
            began = time.perf_counter()
            response = await client.post(url, json=new.model_dump())
            seconds.append(time.perf_counter() - began)
            advice = Saved.model_validate_json(response.content).advice
    return seconds


async def measure(photos: int, classes: int, labels: int) -> None:
    """Report the times for a list of this size."""
    names = [f"class {number}" for number in range(classes)]
    label_list = await listed(grouped_photos(photos, names, side=8, width=WIDTH), names)
    seconds = await label_times(label_list, labels)
    report(
        f"labels-review-{photos}",
        ours=median(seconds),
        reference=None,
        unit="s",
        goal="at most 0.2 with 5,000 photos",
        first=seconds[0],
        slowest_later=max(seconds[1:]),
    )


def main() -> None:
    """Print the median time for each size."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--photos", type=int, nargs="+", default=[5_000, 20_000])
    parser.add_argument("--classes", type=int, default=34)
    parser.add_argument("--labels", type=int, default=50)
    arguments = parser.parse_args()
    for photos in arguments.photos:
        with tempfile.TemporaryDirectory() as folder:
            os.environ["FEDBUS_REVIEW_FOLDER"] = folder
            asyncio.run(measure(photos, arguments.classes, arguments.labels))


if __name__ == "__main__":
    main()
