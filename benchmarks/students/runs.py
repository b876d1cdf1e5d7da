"""Train and export a student with the commands of the guide. Finished runs stay in ``build/students``."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from benchmarks.labels.__main__ import BACKBONES
from benchmarks.labels.sets import SETS
from benchmarks.labels.speed import ROOT, lay_out
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.data.dataset import load_dataset
from fedbus.data.user_dataset import encode_examples
from fedbus.models.export import INFERENCE
from fedbus.models.file_score import score_file

WORK = ROOT / "build" / "students"
FEDBUS = (sys.executable, "-m", "fedbus")


class Student(NamedTuple):
    """The folders of a run, and of its 8-bit export."""

    run: Path
    small: Path

    def accuracies(self) -> dict[str, float]:
        """Return the percentages of the held-out photos that the labeller, the run and both files get right."""
        saved = self.run / "accuracies.json"
        if not saved.exists():
            comparison = json.loads((self.run / "report.json").read_bytes())["comparison"]
            held_out = load_dataset(self.run / "data" / "held_out")
            examples = encode_examples(held_out.examples, held_out.labels)
            exact = score_file(self.run / INFERENCE, examples, None, lambda done, total: None)
            (printed,) = re.findall(r"8-bit weights; accuracy ([\d.]+)", (self.small / "README.md").read_text())
            shares = {"labeller": comparison["labeller"], "report": comparison["trained"], "float32": exact.value}
            saved.write_text(
                json.dumps({name: 100 * share for name, share in shares.items()} | {"int8": float(printed)})
            )
        return dict(json.loads(saved.read_bytes()))


def trained(name: str, set_name: str, clones: Path) -> Student:
    """Return a student that SigLIP 2 has taught on a set."""
    folder = WORK / set_name
    train, test = SETS[set_name].photos(clones)
    if not (folder / "photos").exists():
        lay_out(train, test, folder / "photos")
    student = Student(folder / name, folder / f"{name}-int8")
    if not (student.small / "README.md").exists():
        print(f"training {name} on {set_name}", flush=True)
        classes = ",".join(sorted({*train.values(), *test.values()}))
        demo = ["demo", "--data", "photos", "--classes", classes, "--labeller", f"model:{SIGLIP}"]
        demo += ["--model", BACKBONES[name], "--clients", "native:2", "--out", name]
        for words in (demo, ["model", "export", name, "--format", "int8", "-o", student.small.name]):
            subprocess.run([*FEDBUS, *words], cwd=folder, check=True, stdout=subprocess.DEVNULL)
    return student
