"""A site that approves its small cells in an open fit joins again, with more rows of the same data."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from fedbus.runs.views.real_user import RealUserView
from fedbus.sites.learner import SiteSetup
from fedbus.sites.statistics.fits.learner import FitLearner, FitParticipant
from tests.commands.federation import patients
from tests.support.private_site import Asked


def test_only_a_changed_file_counts_as_changed_data(tmp_path: Path) -> None:
    # Too few rows are ill for the minimum, so an additive model leaves rows out.
    rows = patients(0).assign(ill=[1] * 4 + [0] * 146)
    setup = SiteSetup(tmp_path / "lyon.csv")
    rows.to_csv(setup.data, index=False)
    run = Asked(setup, row_epsilon=None).site.run
    view = RealUserView("lyon")

    def join(*, with_small_cells: bool) -> int | None:
        approved = replace(run, has_approved_small_cells=with_small_cells)
        view.fold(FitParticipant(setup, approved, FitLearner(setup, approved, "additive")).joined)
        return view.examples

    assert join(with_small_cells=False) < join(with_small_cells=True)
    assert "changed_data" not in view.doubts
    rows[:-20].to_csv(setup.data, index=False)
    join(with_small_cells=True)
    assert "changed_data" in view.doubts
