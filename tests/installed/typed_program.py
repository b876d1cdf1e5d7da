"""A user's program that is checked, but never run. Exactly the lines with the comment "wrong" must get an error."""

from pathlib import Path
from typing import assert_type

import numpy as np
from pandas import DataFrame

import fedbus
from fedbus.events import RoundClosed
from fedbus.settings import RunSettings
from fedbus.strategies import RunningMean, Strategy


async def misspelt_settings(bus: fedbus.Fedbus) -> None:
    await bus.start(round=2)  # wrong
    fedbus.simulate(round=3)  # wrong
    fedbus.simulate(training={"epoch": 2})  # wrong
    fedbus.sweep(round=2)  # wrong
    fedbus.compare("fedavg", "median", round=2)  # wrong
    fedbus.cross_validate(round=2)  # wrong
    fedbus.testing.simulate(round=2)  # wrong
    fedbus.RunConfig(round=2)  # wrong
    fedbus.prepare("heart.csv", labels="ill")  # wrong


async def wrong_values(bus: fedbus.Fedbus) -> None:
    await bus.start(rounds="2")  # wrong
    fedbus.simulate(rounds=2.5)  # wrong
    fedbus.simulate(quorum=0.8)  # wrong
    fedbus.simulate(training={"train_on": "some"})  # wrong
    fedbus.simulate(strategy=int)  # wrong
    fedbus.sweep(seeds="3")  # wrong
    fedbus.compare("fedavg", "median", rounds="2")  # wrong
    fedbus.cross_validate(rounds="2")  # wrong
    fedbus.testing.simulate(rounds="2")  # wrong
    fedbus.RunConfig(rounds="2")  # wrong
    fedbus.prepare("heart.csv", dates="year-first")  # wrong


async def settings_of_other_functions(bus: fedbus.Fedbus) -> None:
    await bus.start(together=True)  # wrong
    fedbus.simulate(sites="all")  # wrong
    fedbus.compare("fedavg", "median", grid={})  # wrong


async def short_forms(bus: fedbus.Fedbus, strategy: type[Strategy[RunningMean]]) -> None:
    await bus.start(sites="all", like=Path("schema.json"), code="study.py", masked=True, params={"n": np.int64(2)})
    await bus.start(visitors=5, classes=["cat", "dog"], protection=True)
    await bus.start({"rounds": None}, from_run="shop")
    fedbus.simulate(strategy=strategy, attack="sign-flip", labelling={"provider": "model:microsoft/resnet-50"})
    fedbus.simulate(images_per_user=5, over_norm="refuse", training={"select": "mismatched"})
    fedbus.sweep(grid={"training.epochs": np.arange(1, 3)}, seeds=range(3), devices="phones", together=True)
    fedbus.prepare(np.zeros((4, 2)), user=np.arange(4), without="id")


async def shared_settings(bus: fedbus.Fedbus) -> None:
    small: RunSettings = {"users": 5, "quorum": {"fraction": 0.8}}
    await bus.start(**small)
    fedbus.simulate(**small, workers=1)
    fedbus.simulate(**(small | {"seed": 1}))
    fedbus.sweep(**small, seeds=2)
    fedbus.compare("fedavg", "median", **small)
    fedbus.cross_validate(**small)


def tables(run: fedbus.Run, simulation: fedbus.Simulation, recording: fedbus.Recording) -> None:
    run.table("round")  # wrong
    simulation.table("user")  # wrong
    recording.table("client")  # wrong
    run.table("rounds").head("3")  # wrong
    assert_type(simulation.table("rounds"), DataFrame)
    assert_type(recording.table("classes"), DataFrame)
    assert_type(recording.what_if(strategy="median"), DataFrame)
    assert_type(recording.influence(), DataFrame)
    assert_type(fedbus.sweep().table(), DataFrame)
    assert_type(fedbus.sweep().runs(), DataFrame)
    assert_type(fedbus.sweep().curves(), DataFrame)
    assert_type(fedbus.compare("fedavg", "median").table(), DataFrame)
    assert_type(fedbus.cross_validate().table(), DataFrame)
    assert_type(recording.report().rounds[0].round, int)


def results(event: fedbus.Event, error: fedbus.RunFailedError) -> None:
    assert_type(error.run, fedbus.Simulation | None)
    if event.type == "round.closed":
        print(event.data.accepted)
    if isinstance(event.data, RoundClosed):
        print(event.data.acepted)  # wrong
