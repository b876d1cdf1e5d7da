"""Call a ClientApp of Flower in place of its runtime. The methods answer the same requests as those of ``Study``."""

from __future__ import annotations

import contextlib
import numbers
import pkgutil
import sys
import time
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np
from flwr.app import Array, ArrayRecord, ConfigRecord, Context, Message, Metadata, RecordDict
from flwr.common import EvaluateIns, FitIns, ndarrays_to_parameters, parameters_to_ndarrays, serde
from flwr.compat.common import recorddict_compat as compat
from flwr.proto import recorddict_pb2

from .app_limits import NO_TRAINING, SECURE_AGGREGATION, SECURE_MODS
from .task import ONLY_ARRAYS, WrongResult, joined, split

_FIRST_NODE = 2
"""The id of the first site's node. Flower gives 1 to its server."""


class FlowerApp:
    """An app with the Message API, or with a ``client_fn``."""

    def __init__(self, run: Any) -> None:
        self._run = run
        self._app = pkgutil.resolve_name(run.app)
        self._has_client_fn = self._app._call is not None
        self._node_config: dict[str, Any] = {}
        if any(getattr(mod, "__name__", "") in SECURE_MODS for mod in self._app._mods):
            raise WrongResult(*SECURE_AGGREGATION)
        if not self._handles("train"):
            raise WrongResult(*NO_TRAINING)

    def _handles(self, call: str) -> bool:
        return self._has_client_fn or f"{call}.default" in self._app._registered_funcs

    def describe(self, request: Any) -> dict[str, Any]:
        """Say whether the app mentions the key under which it gets a separate file of held-out examples."""
        return {"reads_held_out": any("held-out-path" in source for source in self._run.sources.values())}

    def load(self, request: Any) -> dict[str, Any]:
        """Keep the node's config. An app tells its numbers of examples only with its results."""
        site, sites = self._run.site, self._run.sites
        config = {
            "data-path": request.data,
            "dataset-path": request.data,
            "held-out-path": request.held_out or "",
            "site": site,
            "partition-id": sites.index(site),
            "num-partitions": len(sites),
            **request.node_config,
        }
        self._node_config = {name: value for name, value in config.items() if value != ""}
        return {"sizes": [None, None]}

    def _content(self, request: Any) -> Any:
        """Return the content of the message to the app, and free the request's parameters."""
        arrays = split(request.parameters, self._run.shapes, self._run.dtypes)
        del request.parameters
        config = {"server-round": request.round, **self._run.params}
        if not self._has_client_fn:
            record = ArrayRecord({name: Array(array) for name, array in arrays.items()})
            return RecordDict({"arrays": record, "config": ConfigRecord(config)})
        parameters = ndarrays_to_parameters([*arrays.values()])
        if request.call == "train":
            return compat.fitins_to_recorddict(FitIns(parameters, config), False)
        return compat.evaluateins_to_recorddict(EvaluateIns(parameters, config), False)

    def _ask(self, request: Any) -> tuple[Any, Any]:
        """Return the content of the app's reply, and its state afterwards."""
        run = self._run
        node = _FIRST_NODE + run.sites.index(run.site)
        # A state can come from the server, so it must never be a pickle.
        saved = recorddict_pb2.RecordDict.FromString(b"" if request.state is None else request.state.tobytes())
        context = Context(1, node, dict(self._node_config), serde.recorddict_from_proto(saved), run.config | run.params)
        metadata = Metadata(1, "task", 1, node, "", str(request.round), time.time(), 1e9, request.call)
        reply = self._app(Message(content=self._content(request), metadata=metadata), context)
        if not isinstance(reply, Message):
            raise WrongResult(f"the app returned a {type(reply).__name__}", "return a Message")
        if reply.has_error():
            raise RuntimeError(f"the app replied with an error: {reply.error.reason}")
        return reply.content, context.state

    def train(self, request: Any) -> dict[str, Any]:
        """Return the trained parameters, the number of examples, the new state and the metrics."""
        if request.has_control:
            raise WrongResult("a Flower app returns no control variate", "use another strategy than scaffold")
        with _measured_loaders() as rows_by_batches:
            content, state = self._ask(request)
        if self._has_client_fn:
            arrays, examples, metrics = _result_of_fit(content)
        else:
            arrays = {name: each.numpy() for record in content.array_records.values() for name, each in record.items()}
            examples, metrics = _metrics(content)
        kept = np.frombuffer(serde.recorddict_to_proto(state).SerializeToString(), np.uint8)
        has_state = len(kept) or request.state is not None
        return {
            "parameters": self._parameters(arrays, examples),
            "state": kept if has_state else None,
            "examples": examples,
            "loader_rows": rows_by_batches.get(examples),
            "metrics": _numeric(metrics),
        }

    def _parameters(self, arrays: dict[str, Any], examples: int) -> Any:
        shapes = self._run.shapes
        if {(array.dtype.name, array.ndim) for array in arrays.values()} == {("uint8", 1)}:
            raise WrongResult("the app returned its model as bytes", ONLY_ARRAYS)
        if len(arrays) != len(shapes) or examples < 1:
            raise WrongResult(
                f"the app returned {len(arrays)} arrays for {examples} examples, and the model has {len(shapes)}",
                "check that the site has examples, and that --initial is the app's model",
            )
        if all(str(index) in arrays for index in range(len(shapes))):
            arrays = {name: arrays[str(index)] for index, name in enumerate(shapes)}
        return joined(arrays, shapes)

    def evaluate(self, request: Any) -> dict[str, Any]:
        """Return the number of examples and the metrics, or nothing if the app does not evaluate."""
        if not self._handles("evaluate"):
            return {}
        with _measured_loaders() as rows_by_batches:
            content, _ = self._ask(request)
        if self._has_client_fn:
            result = compat.recorddict_to_evaluateres(content)
            if result.status.code.name == "EVALUATE_NOT_IMPLEMENTED":
                return {}
            examples = result.num_examples
            metrics = {**result.metrics, "loss": result.loss}
        else:
            examples, metrics = _metrics(content)
        return {"examples": examples, "loader_rows": rows_by_batches.get(examples), "metrics": _numeric(metrics)}


def _result_of_fit(content: Any) -> tuple[dict[str, Any], int, dict[str, Any]]:
    """Return the arrays, the number of examples and the metrics in the reply of a ``NumPyClient``."""
    result = compat.recorddict_to_fitres(content, False)
    if result.status.code.name == "FIT_NOT_IMPLEMENTED":
        raise WrongResult(*NO_TRAINING)
    try:
        arrays = parameters_to_ndarrays(result.parameters)
    except (ValueError, EOFError):
        raise WrongResult("the app returned its model as bytes", ONLY_ARRAYS) from None
    return {str(index): array for index, array in enumerate(arrays)}, result.num_examples, result.metrics


def _metrics(content: Any) -> tuple[int, dict[Any, Any]]:
    """Return the number of examples in a reply, and its other metrics."""
    metrics = {name: value for record in content.metric_records.values() for name, value in record.items()}
    if (examples := metrics.pop("num-examples", metrics.pop("num_examples", None))) is None:
        raise WrongResult("the app's reply has no metric num-examples", "add it, because it is the site's weight")
    return int(examples), metrics


def _numeric(metrics: Mapping[str, Any]) -> dict[str, Any]:
    """Return the metrics that are numbers or lists of numbers. A ``NumPyClient`` can also return texts."""
    found: dict[str, Any] = {}
    for name, value in metrics.items():
        if isinstance(value, numbers.Real):
            found[name] = float(value)
        elif isinstance(value, list):
            found[name] = [float(each) for each in value]
    return found


@contextlib.contextmanager
def _measured_loaders() -> Iterator[dict[int, int]]:
    """Yield a dict that gets the rows of each DataLoader whose length the app takes, by that number of batches.

    Many apps report ``len(loader)`` as their number of examples.
    """
    rows_by_batches: dict[int, int] = {}
    if "torch.utils.data" not in sys.modules:
        yield rows_by_batches
        return
    loader_class = sys.modules["torch.utils.data"].DataLoader
    length_of = loader_class.__len__

    def measured(loader: Any) -> int:
        batches: int = length_of(loader)
        with contextlib.suppress(TypeError):
            rows_by_batches[batches] = len(loader.dataset)
        return batches

    loader_class.__len__ = measured
    try:
        yield rows_by_batches
    finally:
        loader_class.__len__ = length_of
