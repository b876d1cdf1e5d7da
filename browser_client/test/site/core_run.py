"""Print a run, its photos, and what CPython makes of them, as JSON for ``core.test.ts``."""

from __future__ import annotations

import json
import os
import sys
import tempfile
from base64 import b64encode
from pathlib import Path

import numpy as np

from fedbus.agents.core.labels.teacher_file import teacher_bytes
from fedbus.sites.photos.sketches import SKETCH_SIZE
from tests.support.photo_sites import CLASSES, write_teacher
from tests.support.tab_calls import COORDINATOR, SITE, START_ID, Tab, TaughtRun

PHOTOS = 300

with tempfile.TemporaryDirectory() as folder:
    os.environ["XDG_CACHE_HOME"] = folder
    run = TaughtRun.of(str(write_teacher(Path(folder) / "siglip")))
random = np.random.default_rng(0)
noise = random.normal(0, 0.1, (PHOTOS, run.teacher.width))
features = (12 * (run.teacher.captions[np.arange(PHOTOS) % len(CLASSES)] + noise)).astype(np.float32)
sketches = random.integers(0, 256, (PHOTOS, SKETCH_SIZE), np.uint8)
ids = [f"{number:016x}" for number in range(PHOTOS)]

tab = Tab(run)
guesses = tab.add(ids, features, sketches)
listed = tab.arrange([(f"shop/{photo}.jpg", photo) for photo in ids])
for number in range(12):
    tab.label(ids[number], CLASSES[number % 2])
examples, sums = tab.sums()
objects = {
    "dataset": run.dataset.model_dump_json().encode(),
    "manifest": run.manifest.model_dump_json().encode(),
    "teacher": teacher_bytes(run.teacher),
    "spec": run.spec().model_dump_json().encode(),
    "model": run.model(),
    "features": features.tobytes(),
    "sketches": sketches.tobytes(),
    "groups": tab.groups,
}
given = {"site": SITE, "coordinator": COORDINATOR, "startId": START_ID, "started": run.started.model_dump(mode="json")}
results = {"study": tab.study, "guesses": guesses, "listed": listed, "review": tab.review(), "examples": examples}
everything = {
    "objects": {name: b64encode(data).decode() for name, data in objects.items()},
    "run": given,
    "ids": ids,
    "corrections": tab.corrections,
    "expected": {**results, "sums": sums.tolist(), "scored": tab.scores(run.model())},
}
json.dump(everything, sys.stdout)
