"""Call a ClientApp of Flower in place of its runtime. The methods answer the same requests as those of ``Study``."""

from __future__ import annotations

import numbers
import pkgutil
import re
import time
from typing import Any

import numpy as np
from flwr.app import Array, ArrayRecord, ConfigRecord, Context, Message, Metadata, RecordDict
from flwr.common import EvaluateIns, FitIns, ndarrays_to_parameters, parameters_to_ndarrays, serde
from flwr.compat.common import recorddict_compat as compat
from flwr.proto import recorddict_pb2

from .task import WrongResult, joined, split

_USUAL = re.compile(
    r"(?:(?:eval|test|val|valid|validation)[-_ ])?(?:(?P<accuracy>acc|accuracy)|(?P<loss>(?:log_?)?loss))"
)


class FlowerApp:
    """An app with the Message API, or with a ``client_fn``."""

    def __init__(self, run: Any) -> None:
        self._run, self._app = run, pkgutil.resolve_name(run.app)
        self._has_client_fn = self._app._call is not None
        self._node: dict[str, Any] = {}

    def describe(self, request: Any) -> dict[str, Any]:
        """Say whether the app mentions the key under which it gets a separate file of held-out examples."""
        return {"reads_held_out": any("held-out-path" in source for source in self._run.sources.values())}

    def load(self, request: Any) -> dict[str, Any]:
        """Keep the node's config. An app tells its numbers of examples only with its results."""
        site, sites = self._run.site, self._run.sites
        self._node = {"data-path": request.data, "site": site}
        self._node |= {"partition-id": sites.index(site), "num-partitions": len(sites)}
        self._node |= {"held-out-path": request.held_out} if request.held_out else {}
        return {"sizes": [None, None]}

    def _ask(self, request: Any) -> tuple[Any, Any]:
        """Return the content of the app's reply, and its state afterwards."""
        run, node = self._run, self._node["partition-id"] + 2
        arrays, config = (
            split(request.parameters, run.shapes, run.dtypes),
            {"server-round": request.round, **run.params},
        )
        if not self._has_client_fn:
            record = ArrayRecord({name: Array(array) for name, array in arrays.items()})
            content = RecordDict({"arrays": record, "config": ConfigRecord(config)})
        elif request.call == "train":
            content = compat.fitins_to_recorddict(FitIns(ndarrays_to_parameters([*arrays.values()]), config), False)
        else:
            given = EvaluateIns(ndarrays_to_parameters([*arrays.values()]), config)
            content = compat.evaluateins_to_recorddict(given, False)
        del arrays, request.parameters
        # A state can come from the server, so it must never be a pickle.
        saved = recorddict_pb2.RecordDict.FromString(b"" if request.state is None else request.state.tobytes())
        context = Context(1, node, dict(self._node), serde.recorddict_from_proto(saved), run.config | run.params)
        metadata = Metadata(1, "task", 1, node, "", str(request.round), time.time(), 1e9, request.call)
        reply = self._app(Message(content=content, metadata=metadata), context)
        if not isinstance(reply, Message):
            raise WrongResult(f"the app returned a {type(reply).__name__}", "return a Message")
        if reply.has_error():
            raise RuntimeError(f"the app replied with an error: {reply.error.reason}")
        return reply.content, context.state

    def train(self, request: Any) -> dict[str, Any]:
        """Return the trained parameters, the number of examples and the new state."""
        if request.has_control:
            raise WrongResult("a Flower app returns no control variate", "use another strategy than scaffold")
        (content, state), shapes = self._ask(request), self._run.shapes
        if self._has_client_fn:
            result = compat.recorddict_to_fitres(content, False)
            arrays = {str(index): array for index, array in enumerate(parameters_to_ndarrays(result.parameters))}
            examples = result.num_examples
        else:
            arrays = {name: each.numpy() for record in content.array_records.values() for name, each in record.items()}
            examples, _ = _metrics(content)
        if len(arrays) != len(shapes) or examples < 1:
            raise WrongResult(
                f"the app returned {len(arrays)} arrays for {examples} examples, and the model has {len(shapes)}",
                "check that the site has examples, and that --initial is the app's model",
            )
        if all(str(index) in arrays for index in range(len(shapes))):
            arrays = {name: arrays[str(index)] for index, name in enumerate(shapes)}
        kept = np.frombuffer(serde.recorddict_to_proto(state).SerializeToString(), np.uint8)
        has_state = len(kept) or request.state is not None
        return {"parameters": joined(arrays, shapes), "examples": examples, "state": kept if has_state else None}

    def evaluate(self, request: Any) -> dict[str, Any]:
        """Return the metrics that are single numbers, or none if the app does not evaluate."""
        if self._has_client_fn:
            result = compat.recorddict_to_evaluateres(self._ask(request)[0])
            if result.status.code.name == "EVALUATE_NOT_IMPLEMENTED":
                return {}
            examples, metrics = result.num_examples, {**result.metrics, "loss": result.loss}
        elif "evaluate.default" in self._app._registered_funcs:
            examples, metrics = _metrics(self._ask(request)[0])
        else:
            return {}
        means = {name: float(value) for name, value in metrics.items() if isinstance(value, numbers.Real)}
        for name in list(means):
            if (usual := _USUAL.fullmatch(name.lower())) and usual.lastgroup not in means:
                means[usual.lastgroup] = means.pop(name)
        return {"means": means, "examples": examples}


def _metrics(content: Any) -> tuple[int, dict[Any, Any]]:
    """Return the number of examples in a reply, and its other metrics."""
    metrics = {name: value for record in content.metric_records.values() for name, value in record.items()}
    if (examples := metrics.pop("num-examples", metrics.pop("num_examples", None))) is None:
        raise WrongResult("the app's reply has no metric num-examples", "add it, because it is the site's weight")
    return int(examples), metrics
