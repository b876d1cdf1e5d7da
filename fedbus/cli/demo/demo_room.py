"""Check that the disks have room for a demo's copies of its examples. A broker would wait for room without end."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from fedbus.agents.client.objects import default_cache
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.broker.full_disk import USABLE_SHARE
from fedbus.bus.process.large_files import folder_for_large_files
from fedbus.data.dataset import MANIFEST_NAME
from fedbus.data.size_limits import Need, bytes_below, check_room
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.sources import RunSources
from fedbus.system.client_mix import ClientMix


def check_demo_room(config: RunConfig, sources: RunSources, mix: ClientMix, store: Path) -> None:
    """Raise PreparationError if a disk is too small. ``store`` is the broker's folder."""
    if not all((folder / MANIFEST_NAME).is_file() for folder in (sources.users, sources.evaluated_on)):
        # Reading the data explains what is missing.
        return
    users = manifest_in(sources.users)
    used = min(len(users.entries), config.users * config.images_per_user)
    of_users = used * users.form.nbytes
    of_tests = len(manifest_in(sources.evaluated_on).entries) * users.form.nbytes
    # An earlier run may have left the same examples in the broker's folder, or in the cache.
    in_broker = of_users + of_tests - bytes_below(store)
    needs = [Need(store, int(in_broker / USABLE_SHARE)), Need(folder_for_large_files(), of_tests)]
    if mix.native:
        # An account without a home has no cache folder.
        with suppress(RuntimeError):
            needs.append(Need(default_cache(), of_users - bytes_below(default_cache())))
    check_room("the demo", needs)
