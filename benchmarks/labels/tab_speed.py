"""Time a site in a browser beside transformers.js: ``python -m benchmarks.labels.tab_speed CLONES``.

Both get the same JPEG files of 12 megapixels, which are enlarged photos of flowers with grain, in one Chromium.
The site is the real page of a real run, so build the page first. Its time lasts from the choice of the folder until the
review shows all guesses. That includes the model's download from this machine, thumbnails, storage and the order.
transformers.js only computes features, and its time begins after it has loaded the model and passed a first photo.

The profile and the comparison of the features use the site's modules on a page of their own.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import tempfile
from collections.abc import Sequence
from contextlib import chdir
from pathlib import Path
from statistics import median
from typing import NamedTuple

import numpy as np
from numpy.typing import ArrayLike
from playwright.sync_api import Browser, Page
from rich.console import Console
from rich.table import Table

from benchmarks.common import report
from benchmarks.labels import speed
from benchmarks.labels.phone_photos import write_phone_photos
from benchmarks.labels.sets import SETS
from benchmarks.labels.site_speed import FEDBUS, running, seconds_of
from benchmarks.labels.tab_peer import clocks, fastest_setting, on_photos, processes_of, run_peer, stock_encoder
from benchmarks.scenario.pass_page import TAB, install_libraries
from benchmarks.steps.browser import tab
from fedbus.agents.core.learning.class_sums import unit_rows
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.manifest import MANIFEST_NAME, artifact_paths, load_manifest
from fedbus.artifacts.model_input import input_of
from fedbus.data.images.decoding import read_image
from fedbus.preparing.models.pretrained import build_pretrained

_PROFILED = 7
_COMPARED = 20
_PROBLEMS = "#stopped, #unfit, #pass-problem, #site-problem"


class Visit(NamedTuple):
    """The seconds from the choice to the first and to the last guess, and the tab's peak resident memory in GB."""

    first_s: float
    last_s: float
    cpu_s: float
    memory: float


def wait_for(page: Page, selector: str) -> None:
    """Wait for a part of the site's page. Exit if it shows a problem instead."""
    page.locator(f"{selector}, {_PROBLEMS}").first.wait_for(timeout=0)
    if problems := page.locator(_PROBLEMS).all_inner_texts():
        raise SystemExit(f"the page says: {problems[0]}")


def peak_memory(page: Page) -> float:
    """Return the peak of the largest renderer, which is the process of a tab with all its workers."""
    renderers = (process["id"] for process in processes_of(page) if process["type"] == "renderer")
    statuses = (Path(f"/proc/{pid}/status").read_text() for pid in renderers)
    return max(int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) for status in statuses) * 1024 / 1e9


def at_a_tab(browser: Browser, folder: Path, classes: Sequence[str]) -> Visit:
    """Start a server and a run, open a site's link, and choose the folder."""
    with running("up", "--port", "0", "--nats-port", "0", until="Start a run"), browser.new_context() as context:
        invitation = subprocess.check_output([*FEDBUS, "site", "invite", "tab"], text=True)
        token = re.findall(r"fb_[\w-]+", invitation)[0]
        gateway = re.findall(r"https?://[\w.:]+", invitation)[0]
        seconds_of(["run", "start", "--name", "speed", "--sites", "tab", "--classes", ",".join(classes)])
        page = context.new_page()
        page.goto(f"{gateway}/site.html#token={token}")
        wait_for(page, "label:has(#choose-folder)")
        began = clocks(page)
        page.locator("#choose-folder").set_input_files(folder)
        wait_for(page, "#guesses li, .panel .file")
        first_s, _ = (clocks(page) - began).tolist()
        wait_for(page, ".panel .file")
        last_s, cpu_s = (clocks(page) - began).tolist()
        return Visit(first_s, last_s, cpu_s, peak_memory(page))


def at_a_python_site(artifacts: Path, photos: Sequence[Path]) -> ArrayLike:
    """Return the features that such a site computes."""
    manifest = load_manifest(artifacts)
    engine = open_engine(manifest, artifact_paths(manifest, artifacts))
    task_type, model = open_task_type(manifest.kind, manifest.model), input_of(manifest)
    images = (read_image(photo, model.image, model.resizing) for photo in photos)
    return np.concatenate([engine.features(task_type.inputs(pixels[None])) for pixels in images])


def describe_cosines(first: ArrayLike, second: ArrayLike) -> str:
    """Return the mean and the least cosine of corresponding rows."""
    cosines = (unit_rows(np.asarray(first, np.float64)) * unit_rows(np.asarray(second, np.float64))).sum(axis=1)
    return f"mean {cosines.mean():.4f}, least {cosines.min():.4f}"


def print_profile(page: Page, photos: Sequence[Path], manifest: str) -> None:
    """Print the median time of each step."""
    steps = on_photos(page, photos[:_PROFILED], "steps", manifest)
    table = Table("a step for one photo, while nothing else runs", "ms")
    for name in steps[0]:
        table.add_row(name, f"{median(times[name] for times in steps):.0f}")
    Console().print(table)


def write_cases(folder: Path, artifacts: Path) -> Path:
    """Link the files that the benchmark's own page loads, and return their folder."""
    install_libraries()
    (folder / "objects").mkdir(parents=True)
    (folder / "stock").symlink_to(stock_encoder())
    (folder / "runtime").symlink_to(TAB / "node_modules" / "onnxruntime-web" / "dist")
    for digest, path in {file.sha256: file.path for file in load_manifest(artifacts).files.values()}.items():
        (folder / "objects" / digest).symlink_to(artifacts / path)
    return folder


def compare(originals: Sequence[Path], classes: Sequence[str], count: int, *, has_peer: bool) -> None:
    """Measure in the present folder, and print the results."""
    artifacts = build_pretrained(SIGLIP, classes, report=print, whole_photos=True)
    manifest = (artifacts / MANIFEST_NAME).read_text()
    photos = write_phone_photos(originals, count, Path("photos").resolve())
    facts: dict[str, float | str] = {"photos": count, "mean_file_mb": sum(map(os.path.getsize, photos)) / count / 1e6}
    with tab(write_cases(Path("cases"), artifacts), source=TAB) as page:
        assert page.context.browser is not None
        visit = at_a_tab(page.context.browser, photos[0].parent, classes)
        facts |= {"first_guess_s": visit.first_s, "cpu_s": visit.cpu_s, "peak_memory_gb": visit.memory}
        print(
            f"the site has taken {visit.last_s:.1f} s, {visit.cpu_s:.1f} s of CPU and {visit.memory:.2f} GB", flush=True
        )
        print_profile(page, photos, manifest)
        expected = at_a_python_site(artifacts, photos[:_COMPARED])
        facts["cosine_to_python"] = describe_cosines(
            on_photos(page, photos[:_COMPARED], "features", manifest), expected
        )
        peer_s = None
        if has_peer:
            setting = fastest_setting(page, photos)
            peer = run_peer(page, photos, setting)
            peer_s = peer.seconds
            facts |= {"peer_setting": str(setting), "peer_cpu_s": peer.cpu_s}
            facts["peer_share_of_decoding"] = peer.share_of_decoding
            facts["peer_cosine_to_python"] = describe_cosines(peer.features[:_COMPARED], expected)
    report("labels-tab-time", ours=visit.last_s, reference=peer_s, unit="s", goal="at most 0.5", **facts)


def main() -> None:
    """Print the profile and the ratio."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("--photos", type=int, default=500)
    parser.add_argument("--without-peer", action="store_true", help="for the memory of a site with many photos")
    parser.add_argument("--folder", type=Path, default=Path("/var/tmp"), help="a disk with 4 MB for each photo")
    arguments = parser.parse_args()
    flowers = SETS["flowers"]
    originals, _ = flowers.read(flowers.clone_in(arguments.clones))
    # The commands then find the broker of `fedbus up` in their folder.
    os.environ.pop("NATS_URL", None)
    os.environ["PYTHONPATH"] = str(speed.ROOT)
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-", dir=arguments.folder) as name, chdir(name):
        compare([*originals], sorted(set(originals.values())), arguments.photos, has_peer=not arguments.without_peer)


if __name__ == "__main__":
    main()
