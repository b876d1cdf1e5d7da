"""Measure a site with loose photos through the real commands: ``python -m benchmarks.labels.site_speed CLONES``.

A photo's time is the difference between a job on many photos of waste and one on few, divided by the further photos. So
it leaves out the start of the commands. The site's job lasts from ``fedbus run start`` to the scores of the first
model, and the local one is ``fedbus demo``. Both use SigLIP 2, which must be downloaded already.

The memory and the later round are those of a site with many photos of CIFAR-100. Its encoder is NOT SigLIP 2, but a
random one with a single layer and the same input and features, which needs torch. So the figure to compare with the
goal adds the memory that the real encoder has taken in the first part.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

from huggingface_hub.constants import HF_HOME

from benchmarks.common import report
from benchmarks.labels import size, speed
from benchmarks.labels.sets import SETS, Photos, folder_name

FEDBUS = (sys.executable, "-m", "fedbus")
FEW = 30
"""Photos for training in the small jobs. Each job also has this many test photos."""


class Job(NamedTuple):
    """The seconds of a site's first and second round, and its peak resident memory in GB."""

    first_s: float
    later_s: float
    memory: float


@contextmanager
def running(*words: str, until: str) -> Iterator[subprocess.Popen[bytes]]:
    """Start a command, enter the block once it has printed this text, and stop it when the block ends."""
    path = Path(f"{words[0]}.log")
    with path.open("w") as log, subprocess.Popen([*FEDBUS, *words], stdout=log, stderr=log) as process:
        try:
            while until not in path.read_text():
                if process.poll() is not None:
                    raise SystemExit(f"fedbus {words[0]} has failed")
                time.sleep(0.1)
            yield process
        finally:
            process.terminate()
            print(path.read_text(), file=sys.stderr)


def seconds_of(*commands: list[str], **options: Any) -> float:
    """Run commands one after the other, and return their time."""
    began = time.monotonic()
    for words in commands:
        subprocess.run([*FEDBUS, *words], check=True, stdout=sys.stderr, **options)
    return time.monotonic() - began


def at_a_site(name: str, truth: dict[str, str], *options: str) -> Job:
    """Let a new site take part with the photos in ``NAME/photos``, and label some of them before the second round."""
    invitation = subprocess.check_output([*FEDBUS, "site", "invite", name], text=True)
    url, token = re.findall(r"join (\S+) --token (\S+)", invitation)[0]
    joining = ["--token", token, "--data", f"{name}/photos", "--out", f"{name}/site", "--no-ask"]
    with running("site", "join", url, *joining, until="is connected") as site:
        start = ["run", "start", "--name", name, "--sites", name, *options, "--start-round"]
        first_s = seconds_of(start, ["watch", name])
        (label_list,) = Path(name, "site").glob("*/photos.csv")
        speed.correct(label_list, truth)
        later_s = seconds_of(["round", "start", name], ["watch", name])
        peak_kb = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{site.pid}/status").read_text())[0]
    seconds_of(["run", "cancel", name])
    return Job(first_s, later_s, int(peak_kb) * 1024 / 1e9)


def both_jobs(name: str, photos: Iterator[tuple[Path, str]], trained: int, classes: str) -> tuple[Job, float]:
    """Run the site's job and the local one on the next photos. Return the first, and the seconds of the second."""
    train: Photos = dict(islice(photos, trained))
    truth = speed.lay_out(train, dict(islice(photos, FEW)), Path(name, "photos"))
    job = at_a_site(name, truth, "--classes", classes)
    return job, seconds_of(["demo", "--data", "photos", "--classes", classes], cwd=name)


def report_time(clones: Path, further: int) -> float:
    """Report the time for a photo, and return the memory of a small site with the real encoder."""
    waste, _ = SETS["trash"]._replace(trained=6 * FEW + further).photos(clones)
    classes = ",".join(sorted(set(waste.values())))
    photos = iter(waste.items())
    # This builds the encoder, and lets the sites download it.
    both_jobs("first", photos, FEW, classes)
    few, few_locally_s = both_jobs("few", photos, FEW, classes)
    many, many_locally_s = both_jobs("many", photos, FEW + further, classes)
    report(
        "labels-site-time",
        ours=1_000 * (many.first_s - few.first_s) / further,
        reference=1_000 * (many_locally_s - few_locally_s) / further,
        unit="ms for a photo",
        goal="at most 1.1",
        photos=2 * FEW + further,
        whole_job_s=many.first_s,
        whole_local_job_s=many_locally_s,
        memory_gb=many.memory,
    )
    return few.memory


def report_size(clones: Path, count: int, small_site_gb: float) -> None:
    """Report the memory and the later round of a large site."""
    jobs: list[Job] = []
    for name, trained in (("small", FEW), ("large", count)):
        folder = Path(name, "photos")
        folder.mkdir(parents=True)
        classes = size.lay_out(SETS["cifar"].clone_in(clones), trained, 0, folder)
        if not jobs:
            size.write_small_encoder(Path("encoder"), classes)
        truth = {f"train/{link.name}": folder_name(link.readlink()) for link in (folder / "train").iterdir()}
        jobs.append(at_a_site(name, truth, "--classes", ",".join(sorted(classes)), "--model", "encoder"))
    small, large = jobs
    facts: dict[str, Any] = {"photos": count, "encoder": "random, with one layer and the width of SigLIP 2"}
    report(
        "labels-site-memory",
        ours=large.memory + max(0, small_site_gb - small.memory),
        reference=None,
        unit="GB",
        goal="below 2",
        without_the_real_encoder=large.memory,
        **facts,
    )
    report("labels-site-round", ours=large.later_s, reference=None, unit="s", goal="seconds", **facts)


def main() -> None:
    """Print the three figures."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("--timed", type=int, default=800, help="further photos of the timed jobs; 0 leaves them out")
    parser.add_argument("--photos", type=int, default=20_000, help="photos of the large site; 0 leaves it out")
    parser.add_argument("--folder", type=Path, default=Path("/var/tmp"), help="a disk with 3 GB of free space")
    arguments = parser.parse_args()
    clones = arguments.clones.resolve()
    # The commands then find the broker of `fedbus up` in their folder.
    os.environ.pop("NATS_URL", None)
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-", dir=arguments.folder) as name, chdir(name):
        os.environ.update(XDG_CACHE_HOME=str(Path.cwd() / "cache"), HF_HOME=HF_HOME, PYTHONPATH=str(speed.ROOT))
        with running("up", "--port", "0", "--nats-port", "0", until="Start a run"):
            small_site_gb = report_time(clones, arguments.timed) if arguments.timed else 0
            if arguments.photos:
                report_size(clones, arguments.photos, small_site_gb)


if __name__ == "__main__":
    main()
