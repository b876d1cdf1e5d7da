"""The records that an earlier version has left readable become private."""

from fedbus.bus.process.private import private_file
from fedbus.tools.sites.private_records import protect_results


def test_existing_records_become_private_and_the_operators_own_folder_stays(tmp_path):
    log, run, own = tmp_path / "sent.jsonl", tmp_path / "heart", tmp_path / "data"
    log.touch()
    (run / "model").mkdir(parents=True)
    own.mkdir()
    for path, mode in ((log, 0o644), (run, 0o755), (own, 0o755)):
        path.chmod(mode)
    private_file(log)
    protect_results([run, own, tmp_path / "refused"])
    assert [path.stat().st_mode & 0o777 for path in (log, run, own)] == [0o600, 0o700, 0o755]
