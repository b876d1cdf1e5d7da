"""The version of the package ``fedbus-client``, and what happens if one of its files is missing."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.gateway.routes.client_package import ClientNotBuiltError, ClientPackage, as_semver


@pytest.mark.parametrize(
    ("python", "npm"),
    [
        ("0.2.0", "0.2.0"),
        ("1.1.0.dev20270309120000+gca7a23350", "1.1.0-dev20270309120000-gca7a23350"),
        ("0.3", "0.3.0"),
        ("0.2.20261221+gca7a23350", "0.2.20261221-gca7a23350"),
        ("0.2.20261221+gca7a23350.d20261222", "0.2.20261221-gca7a23350-d20261222"),
        ("0.2.0+source.012345678", "0.2.0-source-012345678"),
    ],
)
def test_each_build_has_a_version_of_its_own_for_npm(python: str, npm: str) -> None:
    assert as_semver(python) == npm


def test_an_incomplete_package_is_not_packed(tmp_path: Path) -> None:
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "package.json").write_text('{"files": ["client.js"]}')
    with pytest.raises(ClientNotBuiltError, match=r"client\.js is missing"):
        ClientPackage(tmp_path).tarball()
