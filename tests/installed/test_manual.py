"""Without a checkout, messages point to files that the wheel has installed."""

from __future__ import annotations

from pathlib import Path

from fedbus.bus.manual import manual_pages
from tests.installed.conftest import ROOT, run, site_packages


def test_the_wheel_has_the_manual_and_the_services(environment: Path, folder: Path) -> None:
    code = "from fedbus.bus.manual import manual_pages; print(*manual_pages())"
    assert run(environment, folder, environment / "python", "-c", code).split() == list(manual_pages())
    for file in ROOT.glob("fedbus/services/*"):
        assert (site_packages(environment) / file.relative_to(ROOT)).read_bytes() == file.read_bytes()


def test_help_and_errors_name_an_installed_page(environment: Path, folder: Path) -> None:
    page = site_packages(environment) / "fedbus/manual/docs/reference/settings.md"
    assert page.is_file()
    for line in ("fedbus agent --help", "! FEDBUS_LOG_JSON=perhaps fedbus helper --name lyon"):
        assert str(page) in run(environment, folder, "sh", "-c", line)


def test_only_a_checkout_is_told_to_run_make(environment: Path, folder: Path) -> None:
    code = "from fedbus.agents.runtime.bundled_files import missing_page_hint; print(missing_page_hint())"
    assert run(environment, folder, environment / "python", "-c", code).startswith("install fedbus again")
