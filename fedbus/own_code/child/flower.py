"""Call the ClientApp of a user's Flower app, in place of Flower's runtime.

For each call, ``FlowerApp`` builds the Flower message that a ServerApp would send, and unpacks the app's reply. Each
site is one of Flower's nodes.
"""

from __future__ import annotations

import contextlib
import numbers
import pkgutil
import sys
import time
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np
from flwr.app import Array, ArrayRecord, ConfigRecord, Context, Message, Metadata, RecordDict
from flwr.common import EvaluateIns, FitIns, ndarrays_to_parameters, parameters_to_ndarrays, serde
from flwr.compat.common import recorddict_compat as compat
from flwr.proto import recorddict_pb2

from .app_limits import NO_TRAINING, SECURE_AGGREGATION, SECURE_MODS
from .messages import Described, Evaluate, Import, Load, Loaded, Measured, RunFacts, Train, TrainedModel
from .tensors import joined, split
from .wrong_result import ONLY_ARRAYS, WrongResult

if TYPE_CHECKING:
    from .messages import Metrics, Params, Vector

_RUN_ID = 1
_SERVER_NODE = 1
"""The id that Flower gives to its server. The sites get the following ones."""
_TIME_TO_LIVE_S = 1e9
"""Long enough that no message expires. The parent enforces the run's time limit."""


class FlowerApp:
    """An app with the Message API, such as ``@app.train()``, or with the older ``client_fn``."""

    def __init__(self, code: Import, run: RunFacts) -> None:
        self._code = code
        self._run = run
        self._app = pkgutil.resolve_name(code.app)
        # Flower sets the private ``_call`` only for an app that was created with a ``client_fn``.
        self._has_client_fn = self._app._call is not None
        self._node_config: Params = {}
        # Flower's mods for secure aggregation need the workflow of the ServerApp, which fedbus does not run.
        if any(getattr(mod, "__name__", "") in SECURE_MODS for mod in self._app._mods):
            raise WrongResult(*SECURE_AGGREGATION)
        if not self._handles("train"):
            raise WrongResult(*NO_TRAINING)

    def _handles(self, call: str) -> bool:
        """Return whether the app may implement "train" or "evaluate". With a ``client_fn``, only its reply tells."""
        return self._has_client_fn or f"{call}.default" in self._app._registered_funcs

    def describe(self) -> Described:
        """Report whether the app mentions the key under which it gets a separate file of held-out examples."""
        return Described(reads_held_out=any("held-out-path" in source for source in self._code.sources.values()))

    def load(self, call: Load) -> Loaded:
        """Keep the node's config, from which the app reads its data in each call. An empty text removes a key."""
        run = self._run
        config: Params = {
            "data-path": call.data,
            "dataset-path": call.data,
            "held-out-path": call.held_out or "",
            "site": run.site,
            "partition-id": run.sites.index(run.site),
            "num-partitions": len(run.sites),
            **call.node_config,
        }
        self._node_config = {name: value for name, value in config.items() if value != ""}
        return Loaded(training=None, held_out=None)

    def _content(self, call: Train | Evaluate) -> Any:
        """Return the content of the message to the app. Delete ``call.parameters`` once copied, to save memory."""
        arrays = split(call.parameters, self._run.layout.shapes, self._run.layout.dtypes)
        del call.parameters
        config = {"server-round": call.round, **self._run.params}
        if not self._has_client_fn:
            record = ArrayRecord({name: Array(array) for name, array in arrays.items()})
            return RecordDict({"arrays": record, "config": ConfigRecord(config)})
        parameters = ndarrays_to_parameters([*arrays.values()])
        keep_input = False  # Lets Flower free each array once it has converted it.
        if isinstance(call, Train):
            return compat.fitins_to_recorddict(FitIns(parameters, config), keep_input)
        return compat.evaluateins_to_recorddict(EvaluateIns(parameters, config), keep_input)

    def _context(self, call: Train | Evaluate, node: int) -> Any:
        """Return Flower's Context of the site, with the state that its previous training left."""
        # The state is stored as protobuf. It can come from the server, which could run code here if it were a pickle.
        saved = b"" if call.state is None else call.state.tobytes()
        state = serde.recorddict_from_proto(recorddict_pb2.RecordDict.FromString(saved))
        run_config = {**self._code.app_config, **self._run.params}
        return Context(_RUN_ID, node, dict(self._node_config), state, run_config)

    def _ask(self, call: Train | Evaluate) -> tuple[Any, Any]:
        """Return the content of the app's reply, and its state afterwards."""
        node = _SERVER_NODE + 1 + self._run.sites.index(self._run.site)
        context = self._context(call, node)
        message_id = "task"
        reply_to = ""
        group = str(call.round)
        created_at = time.time()
        metadata = Metadata(
            _RUN_ID, message_id, _SERVER_NODE, node, reply_to, group, created_at, _TIME_TO_LIVE_S, call.name
        )
        reply = self._app(Message(content=self._content(call), metadata=metadata), context)
        if not isinstance(reply, Message):
            raise WrongResult(f"the app returned a {type(reply).__name__}", "return a Message")
        if reply.has_error():
            raise RuntimeError(f"the app replied with an error: {reply.error.reason}")
        return reply.content, context.state

    def train(self, call: Train) -> TrainedModel:
        """Return the trained parameters, the number of examples, the new state and the metrics."""
        if call.has_control:
            raise WrongResult("a Flower app returns no control variate", "use another strategy than scaffold")
        with _measured_loaders() as rows_by_batches:
            content, state = self._ask(call)
        if self._has_client_fn:
            arrays, examples, metrics = _result_of_fit(content)
        else:
            records = content.array_records.values()
            arrays = {name: array.numpy() for record in records for name, array in record.items()}
            examples, metrics = _metrics(content)
        new_state = np.frombuffer(serde.recorddict_to_proto(state).SerializeToString(), np.uint8)
        # An empty state is returned only to replace an earlier one.
        has_state = len(new_state) > 0 or call.state is not None
        return TrainedModel(
            parameters=self._parameters(arrays, examples),
            state=new_state if has_state else None,
            measured=Measured(_numeric(metrics), examples, loader_rows=rows_by_batches.get(examples)),
        )

    def _parameters(self, arrays: dict[str, Any], examples: int) -> Vector:
        """Return the app's arrays as one vector. Arrays that are named 0, 1 and so on are matched by position."""
        shapes = self._run.layout.shapes
        are_all_bytes = {(array.dtype.name, array.ndim) for array in arrays.values()} == {("uint8", 1)}
        if are_all_bytes:
            raise WrongResult("the app returned its model as bytes", ONLY_ARRAYS)
        if len(arrays) != len(shapes) or examples < 1:
            raise WrongResult(
                f"the app returned {len(arrays)} arrays for {examples} examples, and the model has {len(shapes)}",
                "check that the site has examples, and that --initial is the app's model",
            )
        if all(str(index) in arrays for index in range(len(shapes))):
            arrays = {name: arrays[str(index)] for index, name in enumerate(shapes)}
        return joined(arrays, shapes)

    def evaluate(self, call: Evaluate) -> Measured:
        """Return the number of examples and the metrics, which are empty if the app does not evaluate."""
        if not self._handles("evaluate"):
            return Measured(metrics={})
        with _measured_loaders() as rows_by_batches:
            content, _ = self._ask(call)
        if self._has_client_fn:
            result = compat.recorddict_to_evaluateres(content)
            if result.status.code.name == "EVALUATE_NOT_IMPLEMENTED":
                return Measured(metrics={})
            examples = result.num_examples
            metrics = {**result.metrics, "loss": result.loss}
        else:
            examples, metrics = _metrics(content)
        return Measured(_numeric(metrics), examples, loader_rows=rows_by_batches.get(examples))


def _result_of_fit(content: Any) -> tuple[dict[str, Any], int, dict[str, Any]]:
    """Return the arrays, the number of examples and the metrics in the reply of a ``NumPyClient``."""
    keep_input = False
    result = compat.recorddict_to_fitres(content, keep_input)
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
    examples = metrics.pop("num-examples", metrics.pop("num_examples", None))
    if examples is None:
        raise WrongResult("the app's reply has no metric num-examples", "add it, because it is the site's weight")
    return int(examples), metrics


def _numeric(metrics: Mapping[str, object]) -> Metrics:
    """Return the metrics that are numbers or lists of numbers. A ``NumPyClient`` can also return texts."""
    found: Metrics = {}
    for name, value in metrics.items():
        if isinstance(value, numbers.Real):
            found[name] = float(value)
        elif isinstance(value, list):
            found[name] = [float(number) for number in value]
    return found


@contextlib.contextmanager
def _measured_loaders() -> Iterator[dict[int, int]]:
    """Patch torch's DataLoader, and yield a dict from each ``len(loader)`` that the app takes to the loader's rows.

    Many apps report that number of batches as their number of examples, which gives the site a wrong weight. If the
    reported number is in the dict, the parent warns of this mistake.
    """
    rows_by_batches: dict[int, int] = {}
    if "torch.utils.data" not in sys.modules:
        yield rows_by_batches
        return
    loader_class = sys.modules["torch.utils.data"].DataLoader
    length_of = loader_class.__len__

    def measured(loader: Any) -> int:
        batches: int = length_of(loader)
        # An iterable dataset may have no length.
        with contextlib.suppress(TypeError):
            rows_by_batches[batches] = len(loader.dataset)
        return batches

    loader_class.__len__ = measured
    try:
        yield rows_by_batches
    finally:
        loader_class.__len__ = length_of
