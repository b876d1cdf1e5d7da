"""Divide the tests of CI between ``make test`` and ``make test-slow``.

``make test`` runs the tests with the mark ``quick``, which this module adds. ``make test-slow`` runs all others, except
those with the mark ``full``. So a change to the lists below cannot take a test out of CI.

Each entry is a folder, a file or a test. The quick files import neither torch nor transformers at their top, because
every worker of pytest would need ten seconds for that.
"""

from __future__ import annotations

from collections.abc import Iterable

import pytest

END_TO_END = (
    # The main job, and its replay.
    "tests/commands/test_main_job.py",
    # Sites.
    "tests/commands/test_federation.py::test_four_tables_give_each_site_a_model_and_nothing_of_their_rows_leaves",
    # A visitor.
    "tests/browser/test_visitors_in_any_page.py::test_the_example_predicts_corrects_and_shows_the_new_model",
    # Killed processes.
    "tests/chaos/test_crash_matrix.py::test_crashes_of_four_processes_and_the_broker_change_nothing",
)
QUICK = (
    *END_TO_END,
    "tests/broker/bus",
    "tests/broker/gateway/test_client.py",
    "tests/broker/gateway/test_http.py",
    "tests/property",
    "tests/replay",
    "tests/unit",
)
NOT_QUICK = (
    # These tests need torch.
    "tests/unit/agents/core/learning/test_run_tasks.py",
    "tests/unit/agents/core/rounds/test_running_statistics.py",
    "tests/unit/agents/labeller/test_convnext.py",
    "tests/unit/agents/labeller/test_forward_pass.py",
    "tests/unit/agents/labeller/test_model_provider.py",
    "tests/unit/tools/cli/datasets/test_artifacts.py",
    "tests/unit/tools/lesson/test_recipe.py",
    "tests/unit/artifacts",
    "tests/unit/data/test_image_processors.py",
    # These tests train models in whole simulated runs.
    "tests/unit/tools/analysis/users",
    "tests/unit/tools/experiments",
    "tests/unit/tools/simulation",
    "tests/unit/fedbus",
    # These tests start many programs, or import large packages of others.
    "tests/unit/tools/exports",
    "tests/unit/tools/sites/test_code_learner.py",
    "tests/unit/tools/sites/test_flower_apps.py",
    "tests/unit/bus/process/test_usage_reports.py",
    "tests/unit/benchmarks",
    # Each of these files takes ten seconds or more.
    "tests/property/test_added_row.py",
    "tests/unit/agents/core/rounds/test_outliers.py",
    "tests/unit/agents/labeller/test_openai_requests.py",
    "tests/unit/tools/sites/test_exact_fits.py",
    "tests/unit/tools/sites/test_fits.py",
    "tests/unit/tools/sites/test_participant.py",
    "tests/unit/tools/sites/test_plans.py",
    "tests/unit/tools/sites/test_reading.py",
    "tests/unit/tools/sites/test_site_data.py",
    "tests/unit/tools/sites/test_site_guard.py",
    "tests/unit/tools/sites/test_site_split.py",
    "tests/unit/data/test_checks.py",
    "tests/unit/data/formats/test_published_formats.py",
    "tests/unit/data/test_sources.py",
)
"""Exceptions within the folders of ``QUICK``."""
SLOW_MARKS = frozenset({"large", "chaos", "docs", "upgrade", "full"})
"""A test with one of these marks is not quick, wherever it is."""


def mark_quick_tests(items: Iterable[pytest.Item]) -> None:
    """Add the mark ``quick`` to the tests of ``make test``."""
    for item in items:
        marks = {mark.name for mark in item.iter_markers()}
        if is_listed_as_quick(item.nodeid) and marks.isdisjoint(SLOW_MARKS):
            item.add_marker(pytest.mark.quick)


def is_listed_as_quick(name: str) -> bool:
    """Return whether a folder, file or test lies within an entry of ``QUICK``, and is no exception."""
    if any(_lies_within(name, entry) for entry in NOT_QUICK):
        return False
    return any(_lies_within(name, entry) for entry in QUICK)


def may_contain_quick_tests(path: str) -> bool:
    """Return whether pytest must read this folder or file to find all quick tests."""
    return is_listed_as_quick(path) or any(_lies_within(entry, path) for entry in QUICK)


def _lies_within(inner: str, outer: str) -> bool:
    return inner == outer or inner.startswith((f"{outer}/", f"{outer}::", f"{outer}["))
