"""Run a model's frozen layers on the held-out examples while a remote labeller answers, instead of waiting for it.

The results go into this machine's cache of features, where the evaluator finds them.
"""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.data.dataset import load_dataset
from fedbus.data.user_dataset import decode_examples
from fedbus.requests.sources import RunSources


@contextmanager
def computing_features(sources: RunSources) -> Iterator[None]:
    """Compute features in a thread until the block ends. The evaluator computes the rest, and reports any error."""
    # Copy the examples now, because the labelling may replace their files.
    examples, _ = decode_examples(load_dataset(sources.evaluated_on, verify=False).encoded(with_labels=True), None)
    has_ended = Event()

    def compute() -> None:
        # A damaged file must not leave wrong features in the cache.
        manifest = load_manifest(sources.artifacts, verify=True)
        files = artifact_paths(manifest, sources.artifacts)
        engine = open_remembering(manifest, files, choice=choose(offered=manifest.engines))
        task_type = open_task_type(manifest.kind, manifest.model)
        for example in examples:
            if has_ended.is_set():
                return
            engine.features(task_type.inputs(example[None]))

    with ThreadPoolExecutor(1) as thread:
        thread.submit(compute)
        try:
            yield
        finally:
            has_ended.set()
