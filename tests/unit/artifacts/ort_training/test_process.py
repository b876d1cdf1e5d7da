"""The process of onnxruntime's training build reports failures, and does not outlive its owner."""

import psutil
import pytest

from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.ort_training import training_build
from fedbus.artifacts.ort_training.child import TrainingBuild
from fedbus.artifacts.ort_training.process import TrainingProcess
from tests.conftest import needs_ort_training


def test_a_missing_build_is_refused_with_the_commands_that_install_it(tmp_path, monkeypatch):
    monkeypatch.setattr(training_build, "ENVIRONMENT", tmp_path / "my folder")
    with pytest.raises(EngineError, match=r"-m venv '.*my folder' && .* numpy onnxruntime-training-cpu"):
        TrainingProcess()


@needs_ort_training
def test_the_process_answers_again_after_a_failure(tmp_path):
    process = TrainingProcess()
    with pytest.raises(RuntimeError, match="INVALID_ARGUMENT"):
        process.call(TrainingBuild.open_model, "training", "eval", str(tmp_path / "missing"), threads=1)
    process.call(TrainingBuild.save_checkpoint, [], [], str(tmp_path / "checkpoint"))
    assert (tmp_path / "checkpoint").is_file()


@needs_ort_training
def test_a_killed_process_is_an_error_of_the_engine():
    process = TrainingProcess()
    process._process.kill()
    with pytest.raises(EngineError, match="has ended with the code -9"):
        process.call(TrainingBuild.parameters)


@needs_ort_training
def test_the_process_ends_with_its_owner():
    freed = TrainingProcess()._process.pid
    assert not psutil.pid_exists(freed)

    # The death of a parent closes this pipe.
    orphan = TrainingProcess()
    orphan._calls.close()
    assert orphan._process.wait() == 0
