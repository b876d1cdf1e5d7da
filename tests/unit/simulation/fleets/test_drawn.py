"""Simulated devices: their distributions, their available periods, and the settings that a person gives."""

from __future__ import annotations

from math import inf, log
from statistics import fmean, median, pstdev

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import ValidationError

from fedbus.simulation.fleets.by_name import open_fleet
from fedbus.simulation.fleets.drawn import FLEETS, FleetSpec, SimulatedFleet
from fedbus.simulation.fleets.fleet import DAY_S, EARLY_S, Device, FleetError

USERS = [f"user-{number:04}" for number in range(3_000)]


def test_predicting_takes_a_third_of_the_time_of_training() -> None:
    device = Device(examples_per_s=10, download_bytes_s=1, upload_bytes_s=1)
    assert device.training_s(predicted=30, trained=0) == pytest.approx(1)
    assert device.training_s(predicted=30, trained=50) == pytest.approx(6)


def test_a_device_follows_from_seed_and_name_alone() -> None:
    alone, among = SimulatedFleet(FLEETS["idle-phones"], 7), SimulatedFleet(FLEETS["idle-phones"], 7)
    for user in reversed(USERS):
        among.device(user)
    assert alone.device("user-0001") == among.device("user-0001")
    assert alone.begins_at("user-0001", 5) == among.begins_at("user-0001", 5)
    assert SimulatedFleet(FLEETS["idle-phones"], 8).device("user-0001") != alone.device("user-0001")


def test_speeds_have_the_median_and_spread_of_the_spec() -> None:
    spec = FleetSpec(examples_per_s=50, spread=0.5, upload_bytes_s=1e6, network_spread=1.5)
    devices = list(map(SimulatedFleet(spec, 0).device, USERS))
    # Four standard errors of the mean and of the standard deviation.
    assert fmean(log(device.examples_per_s) for device in devices) == pytest.approx(log(50), abs=4 * 0.5 / 54)
    assert pstdev(log(device.examples_per_s) for device in devices) == pytest.approx(0.5, abs=4 * 0.5 / 77)
    assert pstdev(log(device.upload_bytes_s) for device in devices) == pytest.approx(1.5, abs=4 * 1.5 / 77)
    assert median(device.download_bytes_s / device.upload_bytes_s for device in devices) == pytest.approx(4.3)


def test_the_share_of_slow_devices_trains_that_much_slower() -> None:
    fleet = SimulatedFleet(FleetSpec(examples_per_s=100, spread=0, slow=0.2, slowdown=10), 0)
    speeds = [fleet.device(user).examples_per_s for user in USERS]
    assert set(speeds) == {10, 100}
    assert speeds.count(10) / len(USERS) == pytest.approx(0.2, abs=0.03)


def test_devices_drop_out_with_the_probability_of_the_spec_in_each_round_anew() -> None:
    fleet = SimulatedFleet(FleetSpec(dropout=0.1), 0)
    rounds = [{user for user in USERS if fleet.drops_out(user, number)} for number in (1, 2)]
    assert [len(users) / len(USERS) for users in rounds] == pytest.approx([0.1, 0.1], abs=0.022)
    assert len(rounds[0] & rounds[1]) < len(rounds[0]) / 3
    assert not any(SimulatedFleet(FLEETS["equal"], 0).drops_out(user, 1) for user in USERS)


def test_devices_are_available_for_their_share_of_the_time_and_in_periods_of_the_mean_length() -> None:
    fleet = SimulatedFleet(FleetSpec(available=0.3, available_s=600), 0)
    assert fmean(fleet.begins_at(user, 1e5) == 1e5 for user in USERS) == pytest.approx(0.3, abs=0.034)
    lengths = []
    for user in USERS[:300]:
        at_s = 0.0
        for _ in range(10):
            begin = fleet.begins_at(user, at_s)
            assert begin is not None
            at_s = fleet.available_until(user, begin)
            lengths.append(at_s - begin)
    assert fmean(lengths) == pytest.approx(600, rel=0.05)


def test_more_devices_are_available_at_night() -> None:
    fleet = SimulatedFleet(FleetSpec(available=0.4, available_s=7_200, night=4), 0)
    night, noon = (
        fmean(fleet.begins_at(user, at_s) == at_s for user in USERS for at_s in (start, start + DAY_S))
        for start in (0, DAY_S / 2)
    )
    assert night == pytest.approx(0.64, abs=0.03)
    assert noon == pytest.approx(0.16, abs=0.03)


@given(st.floats(0.01, 0.99), st.floats(60, 1e5), st.floats(0, 1e7), st.integers(0, 2**32))
def test_a_device_is_available_from_the_begin_to_the_end_of_a_period(
    available: float, available_s: float, at_s: float, seed: int
) -> None:
    fleet = SimulatedFleet(FleetSpec(available=available, available_s=available_s), seed)
    user = "user-1"
    begin = fleet.begins_at(user, at_s)
    assert begin is not None
    assert begin >= at_s
    assert fleet.begins_at(user, begin) == begin
    end = fleet.available_until(user, begin)
    assert end > begin
    # The clock of a simulation has whole microseconds, so it may be a little early.
    assert fleet.available_until(user, begin - EARLY_S / 100) == end
    following = fleet.begins_at(user, end)
    assert following is not None
    assert following >= end


@pytest.mark.parametrize("name", FLEETS)
def test_every_named_fleet_opens(name: str) -> None:
    fleet = open_fleet(name, 0)
    assert isinstance(fleet, SimulatedFleet)
    assert fleet.spec == FLEETS[name]
    assert (fleet.available_until("a", 0) == inf) == (fleet.spec.available == 1)


def test_settings_follow_the_name_or_stand_alone() -> None:
    fleet = open_fleet("mixed, slow=30%,dropout=0.5", 0)
    assert isinstance(fleet, SimulatedFleet)
    assert fleet.spec == FLEETS["mixed"].model_copy(update={"slow": 0.3, "dropout": 0.5})
    alone = open_fleet("slow=0.3", 0)
    assert isinstance(alone, SimulatedFleet)
    assert alone.spec == FleetSpec(slow=0.3)


@pytest.mark.parametrize(
    ("devices", "problem"),
    [
        ("phoness", "unknown devices 'phoness'"),
        ("phones,slo=1", "no setting 'slo'"),
        ("phones,slow", "'slow' is not a setting"),
        ("phones,slow=", "'slow=' is not a setting"),
        ("phones,slow=many", "slow needs a number"),
        ("phones,slow=120%", r"slow: .*less.* 1"),
        ("phones,dropout=nan", "dropout"),
        ("phones,available=0.9,night=4", "at most 62 %"),
        ("missing.csv", r"missing.csv: No such file"),
        ("phones,available=missing.csv", r"missing.csv: No such file"),
    ],
)
def test_a_wrong_name_or_setting_is_explained(devices: str, problem: str) -> None:
    with pytest.raises(FleetError, match=problem):
        open_fleet(devices, 0)


def test_a_day_needs_several_periods_to_have_a_night() -> None:
    with pytest.raises(ValidationError, match="needs shorter periods"):
        FleetSpec(available=0.1, available_s=9_000, night=4)
