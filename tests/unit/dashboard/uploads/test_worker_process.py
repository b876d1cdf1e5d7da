"""What the gateway hears from the process of a slow job."""

import io
import os

import pytest

from fedbus.dashboard.uploads import worker_process
from fedbus.dashboard.uploads.jobs import SOURCE, JobRequest, JobStatus
from fedbus.data.errors import PreparationError


# The process keeps its copy of the standard output open until it ends.
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_each_report_arrives_at_once_and_without_other_output(tmp_path, monkeypatch, capfd):
    sent = JobRequest(folder=tmp_path, name="photos", options={})
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(sent.model_dump_json().encode())))
    monkeypatch.setattr(worker_process, "collect_rarely", lambda: None)

    def arrived():
        return [JobStatus.model_validate_json(line) for line in capfd.readouterr().out.splitlines()]

    def work(request, report):
        assert request == sent
        for done in (1, 2):
            os.write(1, b"a library prints\n")
            report(JobStatus(stage="reading", done=done))
            assert arrived() == [JobStatus(stage="reading", done=done)]
        raise PreparationError(f"{tmp_path / SOURCE}/cat.png is damaged")

    worker_process.serve(work)
    assert [status.problem.message for status in arrived()] == ["cat.png is damaged"]
