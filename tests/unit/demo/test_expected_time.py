"""The demo's estimate follows from the speed of the machine and from the run's work."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP, LabellingSpec, RunConfig
from fedbus.class_sums.settings import with_one_pass
from fedbus.demo.expected_time import Pace, Workload, seconds_of_steps
from fedbus.system.client_mix import ClientMix
from tests.support import builders

WORK = Workload(examples=2000, held_out=500, labels_held_out=True, classes=34, kernel_multiplications=17 * 10**9)
PACE = Pace(cores=2, pass_s=0.3, product_s=0.05)
BROWSER = ClientMix(browser=1)
NATIVE = ClientMix(native=2)


def config(labeller: str = CONVNEXT, **settings: object) -> RunConfig:
    labelling = LabellingSpec(provider="model", model=labeller)
    return builders.config(rounds=10, users=100).model_copy(update={"labelling": labelling, **settings})


@pytest.mark.parametrize("mix", [BROWSER, NATIVE])
def test_every_step_takes_twice_as_long_on_a_machine_of_half_the_speed(mix: ClientMix) -> None:
    fast = seconds_of_steps(config(), WORK, mix, PACE)
    slow = seconds_of_steps(config(), WORK, mix, Pace(cores=2, pass_s=0.6, product_s=0.1))
    assert all(fast.values())
    assert slow == pytest.approx({step: 2 * seconds for step, seconds in fast.items()})


def test_a_fast_native_pass_speeds_up_neither_the_labeller_nor_the_browser() -> None:
    usual = seconds_of_steps(config(SIGLIP), WORK, BROWSER, PACE)
    faster = seconds_of_steps(config(SIGLIP), WORK, BROWSER, PACE._replace(pass_s=0.1))
    assert [step for step in usual if usual[step] != faster[step]] == ["scoring"]


def test_openvino_speeds_up_siglip_but_no_other_labeller() -> None:
    def labelling_s(labeller: str, *, has_openvino: bool) -> float:
        pace = PACE._replace(has_openvino=has_openvino)
        return seconds_of_steps(config(labeller), WORK, NATIVE, pace)["labelling"]

    assert labelling_s(SIGLIP, has_openvino=True) < 0.6 * labelling_s(SIGLIP, has_openvino=False)
    assert labelling_s(CONVNEXT, has_openvino=True) == labelling_s(CONVNEXT, has_openvino=False)


@pytest.mark.parametrize("fraction", [1.0, 0.25])
def test_class_sums_cost_one_pass_for_each_photo(fraction: float) -> None:
    sums = with_one_pass(config(SIGLIP, strategy="class-sums", fraction=fraction))
    steps = seconds_of_steps(sums, WORK, NATIVE, Pace(cores=1, pass_s=1, product_s=0))
    assert steps["round 1"] == fraction * WORK.examples
    assert sum(steps.values()) == WORK.examples + WORK.held_out


def test_with_one_pass_only_a_browser_runs_the_model_again() -> None:
    sums = with_one_pass(config(SIGLIP, strategy="class-sums"))
    work = WORK._replace(is_one_pass=True, kernel_multiplications=0)
    only_passes = Pace(cores=1, pass_s=1, product_s=0)
    assert not any(seconds_of_steps(sums, work, NATIVE, only_passes).values())
    assert [step for step, seconds in seconds_of_steps(sums, work, BROWSER, only_passes).items() if seconds] == [
        "round 1"
    ]
