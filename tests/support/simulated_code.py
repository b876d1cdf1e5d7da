"""Own code for simulations: one file that gets the examples of fedbus, and one that loads its own."""

import numpy as np

from fedbus.events import ModelPublished

SOFTMAX = """
import numpy as np
from parts.rate import RATE

def initial(params):
    return {"w": np.random.normal(0, 0.01, (params.get("pixels", 784), 10)).astype("f4")}

def inputs(task):
    return task.examples.reshape(len(task.labels), -1)[:, : len(task.arrays["w"])] / 255

def train(parameters, task):
    x, w = inputs(task), task.arrays["w"]
    for _ in range(5):
        p = np.exp(x @ w)
        w -= RATE * x.T @ (p / p.sum(1, keepdims=True) - np.eye(10)[list(task.labels)]) / len(x)
    return {"w": w}

def evaluate(parameters, task):
    return {"accuracy": ((inputs(task) @ task.arrays["w"]).argmax(1) == task.labels).mean()}
"""
LOADING = """
import os, pathlib, time
import numpy as np

def initial():
    return {"mean": np.zeros(2)}

def load(path):
    rows = np.loadtxt(path)
    return rows[30:], rows[:30]

def train(parameters, task):
    if task.round == 2 and (gate := task.params.get("gate")):
        pathlib.Path(gate, f"{os.getppid()}-{os.getpid()}.waits").touch()
        while not pathlib.Path(gate, "open").exists():
            time.sleep(0.02)
        if task.params.get("fault") == "kill":
            os.kill(os.getppid(), 9)
        assert task.params.get("fault") != "raise", "a mistake"
    tasks = np.ones(1, "f4") + (0 if task.state is None else task.state)
    step = task.params.get("step", 0.5) * (task.examples.mean(0) - parameters) + np.random.normal(0, 0.01, 2)
    return {"mean": parameters + step / tasks}, tasks

def evaluate(parameters, task):
    return {"loss": ((task.examples - parameters) ** 2).mean()}
"""


def softmax(folder):
    (folder / "parts").mkdir()
    (folder / "parts/rate.py").write_text("RATE = 0.1")
    (folder / "softmax.py").write_text(SOFTMAX)
    return {"code": str(folder / "softmax.py"), "users": 10, "rounds": 2}


def loading(folder):
    (folder / "clinics").mkdir()
    for number, name in enumerate(("bern", "lyon", "oslo", "riga")):
        np.savetxt(folder / f"clinics/{name}.txt", np.random.default_rng(number).normal(number, 1, (50 + number, 2)))
    (folder / "loading.py").write_text(LOADING)
    return {"code": str(folder / "loading.py"), "data": folder / "clinics", "rounds": 3}


def models(run):
    published = [event.data for event in run.events() if isinstance(event.data, ModelPublished)]
    assert published
    return [(each.model.sha256, each.inputs_digest) for each in published]
