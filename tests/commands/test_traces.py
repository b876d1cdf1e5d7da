"""With a collector in the environment every round comes to it as one trace, and nothing else has to be done."""

from __future__ import annotations

import pytest

from fedbus.runs.views.steps import STEPS
from tests.commands.conftest import Shell
from tests.support.collector import attributes, collecting, tree
from tests.support.small_data import few_held_out

OWN = ["planned", "closed", "published", "evaluated"]
ONLY_PROTECTED = ["masked", "unmasked"]


@pytest.mark.large
async def test_a_demo_leaves_a_complete_trace_of_every_round(shell: Shell) -> None:
    options = ("--users", "2", "--examples", "2", "--rounds", "2", "--clients", "native:1", "--out", "out")
    with collecting() as collector:
        await shell.run("demo", *options, "--held-out", str(few_held_out()), OTEL_EXPORTER_OTLP_ENDPOINT=collector.url)
    traces = list(collector.traces().values())
    assert [{attributes(one)["round"] for one in trace} for trace in traces] == [{1}, {2}]
    for trace in traces:
        found = tree(trace)
        users = sorted(found.keys() - {"round"})
        assert len(users) == 2
        assert sorted(found["round"]) == sorted([*OWN, "task", "task"])
        assert all(found[user] == [name for name in STEPS if name not in OWN + ONLY_PROTECTED] for user in users)
