"""Read what a request says about own code, for runs at sites and for simulations.

The code *has its own model* if its function ``initial``, or the file ``sources.initial``, gives the first weights.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_config import LEARNING_RATE, LocalMethods, RunConfig
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.task_type_names import OWN_CODE
from fedbus.bus.errors import FedbusError
from fedbus.own_code.app_check import check_app
from fedbus.own_code.server_app import read_server
from fedbus.own_code.source import FLOWER, Source
from fedbus.requests.request import RunRequest


def code_of(request: RunRequest) -> str | None:
    """Return the path of the request's code, or None if it has none. A Flower app keeps its prefix ``FLOWER``.

    Raises:
        WrongUsageError: the request sets a learning rate, which a Flower app would ignore.
    """
    if request.source(fields.CODE) is None:
        return None
    code = str(request.draft.written(fields.CODE))
    if not code.startswith(FLOWER):
        return str(request.folder / code)
    # The prefix matches both training.learning_rate and training.learning_rate_decay.
    rates = [path for path in request.draft.paths() if path.startswith(fields.LEARNING_RATE.path)]
    if rates:
        raise WrongUsageError(f"a Flower app would ignore `{rates[0]}`", hint="set its config with `params`")
    return FLOWER + str(request.folder / code.removeprefix(FLOWER))


def python_of(request: RunRequest) -> Path | None:
    """Return the interpreter of the request's code. A bare name stays as it is, to be looked up in ``PATH`` later."""
    # Both are the same setting: `path` is resolved against the request's folder, and `interpreter` is as written.
    path = request.source(fields.PYTHON)
    interpreter = request.draft.get(fields.PYTHON)
    if path is None or interpreter is None:
        return None
    has_folder = len(interpreter.parts) > 1
    return path.expanduser().absolute() if has_folder else interpreter


def with_code_settings(request: RunRequest, source: Source) -> RunRequest:
    """Return the request with the digest of its code, and with the defaults of own code.

    Raises:
        OwnCodeError: the code is a Flower app that works only with its ServerApp.
    """
    check_app(source)
    if source.server_app:
        request = request.with_defaults(*_as_server_app(request, source))
    request = request.with_defaults(fields.TRAIN_ON.to("all"), fields.EPOCHS.to(1))
    request = request.changed(fields.CODE_DIGEST.to(source.digest))
    if "initial" in source.functions or request.source(fields.INITIAL):
        # The learning rate and the task type usually come from a model's artifacts, which an own model does not have.
        request = request.with_defaults(fields.LEARNING_RATE.to(LEARNING_RATE))
        request = request.changed(fields.TASK_TYPE.to(OWN_CODE))
    return request


def _as_server_app(request: RunRequest, source: Source) -> Iterator[Draft]:
    """Yield the settings with which the run does what a Flower app's ServerApp would."""
    server = read_server(source, request.draft.table(fields.PARAMS))
    yield fields.PARAMS.to(server.constants())
    if isinstance(server.rounds, int):
        yield fields.ROUNDS.to(server.rounds)
    if server.counterpart:
        yield fields.STRATEGY.to(server.counterpart)


def has_own_model(request: RunRequest) -> bool:
    """Return whether the code brings the model, in a request that ``with_code_settings`` has returned."""
    return request.draft.get(fields.TASK_TYPE) == OWN_CODE


class TrainingFunctionError(FedbusError):
    """The function that trains users returned something else than the parameters, or asked for examples of a run that
    was simulated with `own_data`.

    Return a float32 array with as many values as the function gets, or a dict of its tensors. The error also names
    settings that the function would not follow, such as `proximal`: apply the method in the function.
    """

    code = "training_function"


def check_function_settings(config: RunConfig) -> None:
    """Refuse settings that change the local training, because fedbus cannot apply them inside the caller's function.

    Raises:
        TrainingFunctionError: a setting would have no effect.
    """
    training = config.training
    ignored = [name for name in LocalMethods.model_fields if getattr(training, name)]
    # Stragglers that are dropped need nothing from the function. Otherwise it would have to train fewer epochs.
    if training.stragglers is not None and not training.stragglers.drop:
        ignored.append("stragglers")
    if ignored:
        raise TrainingFunctionError(
            f"a run with a training function cannot have the setting {ignored[0]}",
            hint="apply the method in the function, and omit the setting",
        )
