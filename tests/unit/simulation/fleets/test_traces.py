"""Files with real devices: tables, JSON, and the traces of FedScale and FLASH."""

from __future__ import annotations

import json
import pickle
from collections.abc import Callable
from math import inf
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedbus.data.tables.table import Table
from fedbus.simulation.fleets.available_periods import merged_periods
from fedbus.simulation.fleets.by_name import open_fleet
from fedbus.simulation.fleets.fleet import Fleet, FleetError
from fedbus.simulation.fleets.trace_columns import Meaning, meaning_of
from fedbus.simulation.fleets.trace_files import trace_of
from fedbus.simulation.fleets.traces import TracedFleet

TABLE = """user,examples_per_s,download_kbit_s,upload_kbit_s,from_s,to_s
ann,12.5,8000,2000,0,3600
ann,,,,7200,9000
bob,100.25,50000,20000,0,
eve,3,1000,500,600,1200
"""

Write = Callable[[str, str | bytes], str]


@pytest.fixture
def write(tmp_path: Path) -> Write:
    """Return a function that writes a file and returns its path."""

    def write(name: str, content: str | bytes) -> str:
        path = tmp_path / name
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return str(path)

    return write


def _periods(fleet: Fleet, user: str, until_s: float = 1e6) -> list[tuple[float, float]]:
    found, at_s = list[tuple[float, float]](), 0.0
    while at_s < until_s and (begin := fleet.begins_at(user, at_s)) is not None:
        at_s = fleet.available_until(user, begin)
        found.append((begin, at_s))
    return found


def test_users_get_the_devices_that_have_their_name(write: Write) -> None:
    fleet = open_fleet(write("devices.csv", TABLE), 0)
    assert fleet.device("ann") == (12.5, 1e6, 2.5e5)
    assert fleet.device("bob") == (100.25, 6.25e6, 2.5e6)
    assert [_periods(fleet, user) for user in ("ann", "bob", "eve")] == [
        [(0, 3600), (7200, 9000)],
        [(0, inf)],
        [(600, 1200)],
    ]
    assert fleet.begins_at("eve", 1200) is None
    assert fleet.available_until("eve", 100) == 100
    assert not fleet.drops_out("ann", 1)


def test_other_users_draw_a_device_by_seed(write: Write) -> None:
    path = write("devices.csv", TABLE)
    users = [f"user-{number}" for number in range(900)]
    speeds = [
        [open_.device(user).examples_per_s for user in users] for open_ in (open_fleet(path, s) for s in (1, 1, 2))
    ]
    # Four standard deviations of a fair draw.
    assert [speeds[0].count(speed) for speed in (12.5, 100.25, 3)] == pytest.approx([300, 300, 300], abs=57)
    assert speeds[0] == speeds[1] != speeds[2]


@pytest.mark.parametrize(
    "content",
    [
        TABLE.encode("utf-8-sig"),
        TABLE.encode("utf-16"),
        TABLE.replace(",", ";").replace("12.5", "12,5").replace("100.25", "100,25").encode(),
        TABLE.replace("ann", " ann ").replace(",", "\t").encode(),
        ("Measured in May\n\n" + TABLE + "\n\n").encode("cp1252"),
    ],
    ids=["byte-order mark", "UTF-16", "decimal commas", "tabs and spaces", "title"],
)
def test_a_table_is_read_as_people_save_it(write: Write, content: bytes) -> None:
    expected, fleet = open_fleet(write("a.csv", TABLE), 0), open_fleet(write("b.csv", content), 0)
    for user in ("ann", "bob", "eve"):
        assert fleet.device(user) == expected.device(user)
        assert _periods(fleet, user) == _periods(expected, user)


def test_what_a_file_lacks_comes_from_the_distributions(write: Write) -> None:
    phones = open_fleet("phones", 0)
    fleet = open_fleet(write("devices.csv", "device,s_per_example,brand\na,0.5,X\nb,,Y\n") + ",dropout=1", 0)
    assert isinstance(fleet, TracedFleet)
    assert fleet.device("a") == phones.device("a")._replace(examples_per_s=2)
    assert fleet.device("b") == phones.device("b")
    assert fleet.begins_at("a", 5) == 5
    assert fleet.drops_out("a", 1)


def test_a_misspelled_column_of_either_file_is_logged(write: Write, caplog: pytest.LogCaptureFixture) -> None:
    speeds = write("speeds.csv", "user,examples_per_s,uplaod_kbit_s\na,5,100\n")
    periods = write("periods.csv", "user,from_s,to_s,repaet_s\na,0,10,20\n")
    open_fleet(f"{speeds},available={periods}", 0)
    assert caplog.messages == [
        f"{speeds}: columns without a meaning for devices: uplaod_kbit_s",
        f"{periods}: columns without a meaning for devices: repaet_s",
    ]


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        ("2026-05-01 08:00,2026-05-01 09:30\na,2026-05-02 00:00,2026-05-02 01:00", [(8, 9.5), (24, 25)]),
        ("2026-05-01 20:00,2026-05-02 08:00", [(20, 32)]),
        ("2026-05-01,2026-05-08 01:00", [(0, 169)]),
        ("01.05.2026 22:00,02.05.2026 06:00\na,02.05.2026 22:00,03.05.2026 06:00", [(22, 30), (46, 54)]),
        ("2026-05-01 08:00,", [(8, inf)]),
        (",2026-05-01 08:00", [(0, 8)]),
        ("1969-12-31 08:00,1970-01-01 08:00", [(8, 32)]),
        ("2026-05-01T00:00+02:00,2026-05-01T12:00+02:00", [(0, 12)]),
        ("2026-05-01T20:00-0530,2026-05-02T08:00:00.5-0530", [(20, 32 + 0.5 / 3600)]),
        ("2026-10-25T00:00+02:00,2026-10-25T04:00+01:00", [(0, 5)]),
        ("2026-05-01T23:00Z,2026-05-02T00:30Z", [(23, 24.5)]),
    ],
)
def test_dates_count_from_the_midnight_before_the_earliest_one(
    write: Write, rows: str, expected: list[tuple[float, float]]
) -> None:
    fleet = open_fleet(write("a.csv", f"user,start_time,end_time\na,{rows}\n"), 0)
    assert [(start / 3600, end / 3600) for start, end in _periods(fleet, "a")] == expected


def test_all_devices_of_a_file_count_from_the_same_midnight(write: Write) -> None:
    rows = "a,2026-05-02 08:00,2026-05-02 09:00\nb,,2026-05-01 10:00\n"
    fleet = open_fleet(write("a.csv", f"user,from_s,to_s\n{rows}"), 0)
    assert [_periods(fleet, user) for user in "ab"] == [[(32 * 3600, 33 * 3600)], [(0, 10 * 3600)]]


def test_a_spreadsheet_has_typed_dates() -> None:
    starts = np.array(["2026-05-01T20:00", "NaT"], "datetime64[us]")
    ends = np.array(["2026-05-02T08:00", "2026-05-03T01:00"], "datetime64[us]")
    periods = trace_of(Table("devices.xlsx", {"from_s": starts, "to_s": ends})).periods
    assert periods is not None
    assert (list(periods.starts), list(periods.ends)) == ([20 * 3600, 0], [32 * 3600, 49 * 3600])


def test_a_night_that_repeats_goes_on_after_midnight(write: Write) -> None:
    night = "user,from_s,to_s,repeat_s\na,2026-05-01 22:00,2026-05-02 06:00,86400\n"
    halves = "user,from_h,to_h,repeat_h\na,22,24,24\na,0,6,24\n"
    for table in (night, halves):
        fleet = open_fleet(write("a.csv", table), 0)
        hours = [(start / 3600, end / 3600) for start, end in _periods(fleet, "a", 50 * 3600)]
        assert hours == [(0, 6), (22, 30), (46, 54)]
        assert fleet.available_until("a", 23 * 3600) == 30 * 3600


def test_a_device_whose_periods_fill_the_repetition_is_always_available(write: Write) -> None:
    fleet = open_fleet(write("a.csv", "user,from_h,to_h,repeat_h\na,6,18,24\na,18,30,24\n"), 0)
    assert _periods(fleet, "a") == [(0, inf)]


@given(
    periods=st.lists(st.tuples(st.integers(0, 30), st.integers(0, 15)), max_size=4),
    repeat=st.integers(1, 12),
    at=st.integers(0, 40),
)
def test_periods_that_repeat_cover_the_same_times_as_their_copies(
    periods: list[tuple[int, int]], repeat: int, at: int
) -> None:
    starts = np.array([start for start, _ in periods], float)
    ends = starts + [length for _, length in periods]
    merged = merged_periods(np.zeros(len(periods), int), starts, ends, np.array([float(repeat)]))

    def is_covered(time: float) -> bool:
        return any((time - start) % repeat < length for start, length in periods)

    found = merged.next_period(0, at)
    times = [at + step for step in range(2 * repeat)]
    begin = next((time for time in times if is_covered(time)), None)
    end = next((time for time in times if begin is not None and time > begin and not is_covered(time)), inf)
    assert (None if found is None else (max(at, found[0]), found[1])) == (None if begin is None else (begin, end))


def test_fedscale_traces_are_recognised(write: Write) -> None:
    capacity = {"1": {"computation": 100.0, "communication": 8000.0}}
    behaviour = {
        "a": {"duration": 30, "active": [10, 50], "inactive": [30, 60], "finish_time": 100, "model": "X"},
        "b": {"duration": 0, "active": [], "inactive": [], "finish_time": 100, "model": "Y"},
    }
    speeds, periods = write("capacity.json", json.dumps(capacity)), write("behaviour.json", json.dumps(behaviour))
    fleet = open_fleet(f"{speeds},available={periods}", 0)
    assert fleet.device("a") == (pytest.approx(10 / 3), 1e6, 1e6)
    assert _periods(fleet, "a", 200) == [(10, 30), (50, 60), (110, 130), (150, 160), (210, 230)]
    assert fleet.begins_at("b", 0) is None
    phones = open_fleet(f"phones,available={periods}", 0)
    assert phones.device("a") == open_fleet("phones", 0).device("a")
    assert phones.begins_at("a", 31) == 50


def test_phones_of_flash_train_while_they_are_locked_charging_and_in_a_wifi(write: Write) -> None:
    changes = [
        "2020-01-29 22:00:00\tscreen_lock",
        "2020-01-29 22:01:00\tWIFI",
        "2020-01-29 23:00:00\tbattery_charged_on",
        "2020-01-29 23:10:00\t87.0%",
        "unknown\tscreen_unlock",
        "2020-01-30 01:00:00\t4G",
        "2020-01-30 02:00:00\twifi",
        "2020-01-30 03:00:00\tscreen_unlock",
    ]
    trace = {"0": {"guid": "g", "model": "m", "messages": "\n".join(changes) + "\n"}}
    fleet = open_fleet(write("state_traces.json", json.dumps(trace)), 0)
    hours = [(start / 3600, end / 3600) for start, end in _periods(fleet, "0", 48 * 3600)]
    assert hours == [(23, 25), (26, 27), (71, 73)]


def test_bandwidths_of_flash_are_in_kilobytes_per_second(write: Write) -> None:
    speeds = {"e6899215": {"down_u": 7491.4, "down_sigma": 3369.3, "up_u": 4935.2, "up_sigma": 2767.3}}
    device = open_fleet(write("speed_distri.json", json.dumps(speeds)), 0).device("anybody")
    assert device[1:] == (pytest.approx(7491.4 * 1024), pytest.approx(4935.2 * 1024))


def test_json_has_the_fields_of_a_table_and_pairs_of_periods(write: Write) -> None:
    listed = [{"user": "a", "examples_per_s": 5, "periods": [[0, 10], [5, 20]]}, {"user": "b", "examples_per_s": 6}]
    named = {device["user"]: device for device in listed}
    for content in (listed, named):
        fleet = open_fleet(write("devices.json", json.dumps(content)), 0)
        assert (fleet.device("a").examples_per_s, _periods(fleet, "a")) == (5, [(0, 20)])
        assert (fleet.device("b").examples_per_s, _periods(fleet, "b")) == (6, [(0, inf)])


def test_a_pickle_file_is_not_opened(write: Write) -> None:
    for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
        path = write("client_device_capacity", pickle.dumps({1: {"computation": 3.0}}, protocol))
        with pytest.raises(FleetError, match="can run any program") as caught:
            open_fleet(path, 0)
        assert "json.dump(pickle.load(" in caught.value.hint


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        ("", "has no rows"),
        ("user,age\na,3\nb,4\n", r"no column.*user, age"),
        ("user,examples_per_s\na,3\nb,fast\n", "row 3: examples_per_s is 'fast'"),
        ("user,examples_per_s\na,3\nb,0\n", "row 3: examples_per_s is 0"),
        ("user,examples_per_s\na,3\na,4\n", r"row 3: .*another speed"),
        ("user,examples_per_s\na,3\n,4\n", r"row 3: .*no name.* user"),
        ("user,from_s,to_s\na,0,5\na,9,8\n", r"row 3: .*ends before.*from_s is 9, to_s is 8"),
        ("user,from_s,to_s\na,2026-05-02,2026-05-01\n", "starts: from_s is 2026-05-02, to_s is 2026-05-01"),
        ("user,from_s,to_s\na,0,2026-05-01\n", r"numbers in from_s.*dates in to_s"),
        ("user,from_s\na,2026-05-01\nb,3600\n", r"row 3: from_s.*'3600'.*not a date"),
        ("user,from_s,to_s\na,2026-05-01 08:00Z,2026-05-01 09:00\n", r"time zone.*without"),
        ("user,download\na,3\nb,4\n", "unit download "),
        ("user,download_kb/s\na,3\nb,4\n", "unit download_kb/s "),
        ("user,examples_per_s,images/s\na,3,4\nb,3,4\n", r"two columns.*examples_per_s and images/s"),
        ('{"a": {"periods": [[1, 2, 3]]}}', r"device a: .*periods.*malformed"),
        ('[{"examples_per_s": [1, 2]}, {"examples_per_s": [3, 4]}]', r"examples_per_s.*several numbers"),
        ('{"a": {"messages": "yesterday\\tscreen_lock"}}', r"device a: .*messages.*malformed"),
        ('{"a": {"active": [1], "inactive": [2]}}', r"device a: .*active.*'finish_time'"),
    ],
)
def test_a_file_that_cannot_be_used_is_explained(write: Write, content: str, problem: str) -> None:
    with pytest.raises(FleetError, match=problem) as caught:
        open_fleet(write("devices.csv", content), 0)
    assert caught.value.hint
    assert "devices.csv" in caught.value.message


@pytest.mark.parametrize("setting", ["slow=0.1", "network_spread=1", "available_s=60"])
def test_a_setting_that_the_file_determines_is_rejected(write: Write, setting: str) -> None:
    with pytest.raises(FleetError, match="has no effect"):
        open_fleet(f"{write('devices.csv', TABLE)},{setting}", 0)


def test_a_file_of_periods_must_have_some(write: Write) -> None:
    path = write("devices.csv", "user,examples_per_s\na,3\n")
    with pytest.raises(FleetError, match=r"when.*available"):
        open_fleet(f"phones,available={path}", 0)


def test_periods_that_touch_or_overlap_become_one() -> None:
    starts, ends = np.array([50.0, 0, 10, 20, 7, 0]), np.array([60.0, 10, 30, 25, 7, 5])
    periods = merged_periods(np.array([0, 0, 0, 0, 1, 2]), starts, ends, np.full(3, inf))
    assert (list(periods.first), list(periods.starts), list(periods.ends)) == ([0, 2, 2, 3], [0, 50, 0], [30, 60, 5])


@pytest.mark.parametrize(
    ("name", "meaning"),
    [
        ("User ID", Meaning("name")),
        ("Images/s", Meaning("speed")),
        ("ms per sample", Meaning("time", 1e-3)),
        ("training_seconds_per_example", Meaning("time", 1)),
        ("Download speed (Mbit/s)", Meaning("download", 125_000)),
        ("upload_kbps", Meaning("upload", 125)),
        ("upload_kBps", Meaning("upload", 1_000)),
        ("bandwidth [MB/s]", Meaning("network", 1e6)),
        ("download_bytes_s", Meaning("download", 1)),
        ("download_kb/s", Meaning("download", None)),
        ("online_from_h", Meaning("from", 3_600)),
        ("end_time", Meaning("to", 1)),
        ("repeat_s", Meaning("repeat", 1)),
        ("model", None),
        ("total", None),
        ("updated", None),
        ("down_sigma", None),
    ],
)
def test_columns_are_recognised_by_their_names(name: str, meaning: Meaning | None) -> None:
    assert meaning_of(name) == meaning
