from __future__ import annotations

import pytest

from tests.support.photo_sites import write_teacher
from tests.support.tab_calls import TaughtRun


@pytest.fixture(scope="package")
def run(tmp_path_factory: pytest.TempPathFactory) -> TaughtRun:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))
        return TaughtRun.of(str(write_teacher(tmp_path_factory.mktemp("model") / "siglip")))
