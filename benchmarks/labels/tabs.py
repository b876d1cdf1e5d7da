"""Measure the photo job at sites in a browser: ``python -m benchmarks.labels.tabs CLONES``. Build the page first.

For each set, the real commands start a run with SigLIP 2. One owner after the other opens a link in a Chromium of 1280
by 800 pixels, chooses a folder, gives 20 true labels, approves, and waits for the model. The owners of ``hands`` are
real ones. The other sets are dealt by a Dirichlet distribution for each class, and cut into equal parts.

**Clicks** include the one on the link, three in the browser's dialogs for a folder, and one each time that the list of
classes has to be scrolled by its height. The figure is that of the owner with the most.

**Accuracy** is the last model's, on the set's test photos. For comparison, the code of Python sites and the server gets
the same labels on the same photos. An owner has fewer than 100 photos, so no site draws test photos at random.
A Python site sends its first sums before any label, and its groups then stay, whereas a tab forms them after the
labels. So a further figure has Python sites that also wait, and differs from the tabs only in pixels and features.

The part ``size`` measures one tab with many photos: see ``tab_size.py``.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import tempfile
from collections.abc import Sequence
from contextlib import chdir
from itertools import islice
from pathlib import Path
from statistics import median

import httpx2
import numpy as np
from PIL import Image

from benchmarks.common import report
from benchmarks.labels import speed
from benchmarks.labels.encoded import Encoded, encoded
from benchmarks.labels.sets import FURTHER_SETS, SETS, Photos
from benchmarks.labels.site_speed import running
from benchmarks.labels.sites import dealt, head_from
from benchmarks.labels.tab_owner import LABELS, Invitation, Owner, owner_of, run_of, write_album
from benchmarks.labels.tab_size import report_size
from benchmarks.labels.teaching import Floats, Indices
from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.bus.schemas.envelope import parse_event
from fedbus.class_sums.taught import TaughtSums
from fedbus.sites.photos.grouping import PresentPhotos, grouping_of
from fedbus.sites.photos.kept_groups import sketch_of
from fedbus.sites.photos.sides import FEWEST_LOOSE

_ALL_SETS = SETS | FURTHER_SETS
HANDS, SIZE = "hands", "size"


def albums_of(name: str, train: Photos, owners: int, each: int) -> list[Photos]:
    """Return the photos of each owner."""
    if name == HANDS:
        days = sorted({photo.parts[-3] for photo in train})[:owners]
        of_days = ([photo for photo in train if photo.parts[-3] == day] for day in days)
        albums = [photos[:each] for photos in of_days]
    else:
        files = [*islice(train, owners * each)]
        _, truth = np.unique([train[file] for file in files], return_inverse=True)
        order = np.concatenate(dealt(truth, owners, np.random.default_rng(0)))
        albums = [[files[index] for index in part] for part in np.array_split(order, owners)]
    if sum(map(len, albums)) < owners * each:
        raise SystemExit(f"{name} has too few photos for {owners} owners with {each} each.")
    return [{photo: train[photo] for photo in album} for album in albums]


async def visit(invitation: Invitation, photos: Photos, folder: Path) -> tuple[Owner, int]:
    """Do an owner's whole job, and return the owner and the round of the model."""
    async with owner_of(invitation, write_album(photos, folder)) as owner:
        await owner.choose(folder)
        await owner.label()
        await owner.tab.approve()
        number = await owner.tab.model()
    print(f"{folder}: model {number} after {owner.clicks} clicks, with {owner.scrolls} for scrolling", flush=True)
    return owner, number


def published_model(invitation: Invitation, run: str, number: int, owners: int) -> bytes:
    """Download a round's model as a site does. Exit unless it has the sums of all owners."""
    headers = {"Authorization": f"Bearer {invitation.token}"}
    with httpx2.Client(base_url=invitation.gateway, headers=headers, timeout=60, trust_env=False) as http:
        with http.stream("GET", f"/runs/{run}/events") as feed:
            lines = (line for line in feed.raise_for_status().iter_lines() if line.startswith('data: {"specversion"'))
            events = (parse_event(line.removeprefix("data: ").encode()).data for line in lines)
            published = next(data for data in events if isinstance(data, ModelPublished) and data.round == number)
        if published.head is None or len(published.head.sites) != owners:
            raise SystemExit(f"the model of round {number} lacks the sums of some owners")
        return http.get(f"/objects/{published.model.sha256}").raise_for_status().content


def python_sums(photos: Encoded, files: Sequence[Path], own: Indices, known: Sequence[int], *, waits: bool) -> Indices:
    """Return a Python site's update with these labels. Unless it ``waits``, it has formed its groups without them."""
    training = photos.training(own)
    first = training.after(known if waits else [])
    ids = [f"{index:016x}" for index in own]
    sketches = [sketch_of(Image.open(files[index])) for index in own]
    present = PresentPhotos(ids, "", photos.features[own], first.weights(first.guesses), sketches.__getitem__)
    return TaughtSums.of(grouping_of([], present, MIN_COUNT).sent, training.after(known)).integers()


def report_accuracy(
    name: str, classes: Sequence[str], albums: Sequence[Photos], test: Photos, owners: Sequence[Owner], model: bytes
) -> None:
    """Score the tabs' model and those of Python sites, all on the features that Python gives the test photos."""
    every = {photo: label for part in (*albums, test) for photo, label in part.items()}
    photos = encoded(every, classes)
    *owned, tested = np.split(np.arange(len(every)), np.cumsum([len(album) for album in albums]))
    known = [[[*owner.truth].index(file) for file in owner.labelled] for owner in owners]

    def classes_by(head: Floats) -> Indices:
        predicted: Indices = (photos.features[tested] @ head.T).argmax(axis=1)
        return predicted

    def of_python(*, waits: bool) -> Indices:
        sums = [python_sums(photos, [*every], *site, waits=waits) for site in zip(owned, known, strict=True)]
        return classes_by(head_from(photos, sums))

    def accuracy(predicted: Indices) -> float:
        return float(100 * np.mean(predicted == photos.truth[tested]))

    teacher = head_from(photos, [])
    of_tabs = classes_by(np.frombuffer(model, "<f4", teacher.size).reshape(teacher.shape).astype(np.float64))
    at_once, waiting = of_python(waits=False), of_python(waits=True)
    report(
        f"labels-tabs-{name}-accuracy",
        ours=accuracy(of_tabs),
        reference=accuracy(at_once),
        unit="%, beside Python sites",
        goal="within 1 point",
        python_sites_that_wait=accuracy(waiting),
        teacher=accuracy(classes_by(teacher)),
        test_photos=len(tested),
        with_another_class_at_python_sites=int(np.sum(of_tabs != at_once)),
        with_another_class_at_those_that_wait=int(np.sum(of_tabs != waiting)),
        owners=len(albums),
        photos_of_each=len(albums[0]),
    )


async def measure_set(name: str, clones: Path, count: int, each: int, tested: int | None) -> None:
    """Report the clicks and the accuracy of this many owners."""
    of_set = _ALL_SETS[name]
    train, test = of_set.read(of_set.clone_in(clones))
    classes = sorted({*train.values(), *test.values()})
    albums, test = albums_of(name, train, count, each), dict(islice(test.items(), tested or of_set.tested))
    owners: list[Owner] = []
    with run_of(name, count, classes) as invitations:
        for invitation, album in zip(invitations, albums, strict=True):
            owner, number = await visit(invitation, album, Path(f"{name}-{len(owners)}"))
            owners.append(owner)
        model = published_model(invitations[-1], name, number, count)
    report(
        f"labels-tabs-{name}-clicks",
        ours=max(owner.clicks for owner in owners),
        reference=None,
        unit=f"clicks with {LABELS} labels",
        goal="at most 30",
        classes=len(classes),
        of_each_owner=", ".join(str(owner.clicks) for owner in owners),
        of_these_for_scrolling=", ".join(str(owner.scrolls) for owner in owners),
        label_shows_median_s=median(delays.label_s for owner in owners for delays in owner.delays),
    )
    report_accuracy(name, classes, albums, test, owners, model)


def main() -> None:
    """Print the figures of each part."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("--parts", nargs="+", choices=[*_ALL_SETS, SIZE], default=[HANDS, "shop", "steel", SIZE])
    parser.add_argument("--owners", type=int, default=3)
    parser.add_argument("--each", type=int, default=80, help="photos of each owner")
    parser.add_argument("--tested", type=int, help="test photos, if not as many as the set usually has")
    parser.add_argument("--photos", type=int, default=5_000, help="photos of the tab in the part size")
    parser.add_argument("--real-encoder", action="store_true", help="pass all of those through SigLIP 2")
    parser.add_argument("--folder", type=Path, default=Path("/var/tmp"), help="a disk with 2 GB of free space")
    arguments = parser.parse_args()
    if arguments.owners < 1 or arguments.photos < LABELS or not LABELS <= arguments.each < FEWEST_LOOSE:
        parser.error(
            f"--owners must be at least 1, --photos at least {LABELS}, and --each {LABELS} to {FEWEST_LOOSE - 1}"
        )
    clones = arguments.clones.resolve()
    # The commands then find the broker of `fedbus up` in their folder.
    os.environ.pop("NATS_URL", None)
    os.environ["PYTHONPATH"] = str(speed.ROOT)
    with (
        tempfile.TemporaryDirectory(prefix="fedbus-bench-", dir=arguments.folder) as folder,
        chdir(folder),
        running("up", "--port", "0", "--nats-port", "0", until="Start a run"),
    ):
        for part in dict.fromkeys(arguments.parts):
            if part == SIZE:
                asyncio.run(report_size(clones, arguments.photos, has_real_encoder=arguments.real_encoder))
            else:
                asyncio.run(measure_set(part, clones, arguments.owners, arguments.each, arguments.tested))


if __name__ == "__main__":
    main()
