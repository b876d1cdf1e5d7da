"""Warn before a run of the ways in which a user's training code may not do what its author expects.

The code is a plain Python file, or a Flower app if ``source.app`` is set. Either may ignore a *param*, which is a value
from ``--param``. Of a Flower app, fedbus runs only the ClientApp. The run takes its defaults from the sources of the
ServerApp, and each difference that nobody has chosen becomes a sentence.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator, Mapping
from typing import Any

from fedbus.agents.core.learning.limits import value_bound
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.data.wording import number_of
from fedbus.own_code.server_app import COMPUTED, COUNTERPARTS, ROUND_KEY, ServerSettings, is_plain, read_server
from fedbus.own_code.source import Source

_TRAINING_FRACTIONS = ("fraction_train", "fraction_fit")
_WITHOUT_EFFECT = re.compile(r"min_\w+_(nodes|clients)|initial_\w+|grid|strategy|(round_)?timeout|accept_failures")
"""Arguments of Flower's strategies that need no warning. They do not change the model while all clients answer, or
``--initial`` replaces them."""


def code_notices(config: RunConfig, source: Source) -> list[str]:
    """Return the sentences that the start of a run with this code prints."""
    text = b"\n".join(source.files.values()).decode(errors="replace")
    if not source.app:
        # A param counts as read if its name follows a quote or a dot, as a key or an attribute does.
        unread = [name for name in config.params if not re.search(rf"""["'.]{re.escape(name)}\b""", text)]
        return [f"{source.name} never names the param {name}, so it may have no effect." for name in unread]
    server = read_server(source, config.params)
    return [
        *(_server_notices(config, source, server) if source.server_app else ()),
        *_param_notices(config, source, server, text),
        *_client_notices(config, text),
    ]


def _server_notices(config: RunConfig, source: Source, server: ServerSettings) -> Iterator[str]:
    yield f"The ServerApp {source.server_app} does not run. fedbus calls only the ClientApp."
    if not isinstance(server.rounds, int):
        yield f"The run has {number_of(config.rounds, 'rounds')}, and the sources do not show how many the app has."
    yield from _strategy_notices(config, server)
    yield from _argument_notices(config, server)
    for function, sent in server.configs.items():
        yield from _config_notices(config.params, function, sent)


def _strategy_notices(config: RunConfig, server: ServerSettings) -> Iterator[str]:
    """Compare the run's strategy with those of the ServerApp. Only plain averaging on both sides needs no warning."""
    uses = f"The run uses {config.strategy}"
    if not server.strategies:
        yield f"{uses}, and the ServerApp has none of Flower's strategies, so it may combine the updates differently."
    for name in dict.fromkeys(server.strategies):
        counterpart = COUNTERPARTS.get(name)
        if name in server.own_strategies:
            yield (
                f"{uses}, and the ServerApp has its own strategy {name}; see docs/research/strategies.md to write one."
            )
        elif counterpart is None:
            yield f"{uses}, and leaves out the ServerApp's {name}."
        elif counterpart == config.strategy != "fedavg":
            yield (
                f"{uses}, whose settings and defaults are not those of Flower's {name}; "
                "see docs/research/strategies.md."
            )


def _argument_notices(config: RunConfig, server: ServerSettings) -> Iterator[str]:
    """Compare the run with the arguments of the ServerApp's strategy."""
    arguments = {name: value for name, value in server.arguments.items() if not _WITHOUT_EFFECT.fullmatch(name)}
    fractions = [arguments.pop(name) for name in _TRAINING_FRACTIONS if name in arguments]
    fraction = fractions[0] if fractions else 1.0
    trains = f"The run trains {config.selected_users:,} of {config.users:,} in each round"
    both_train_everybody = fraction == 1 and config.selected_users == config.users
    if not isinstance(fraction, int | float):
        yield f"{trains}, and the ServerApp computes its fraction."
    elif server.strategies and not both_train_everybody:
        yield f"{trains}, and the ServerApp draws its own sample with the fraction {fraction:g}."
    if arguments.get("fraction_evaluate") == 1:
        # The run evaluates at every client too, so this is no difference.
        del arguments["fraction_evaluate"]
    if arguments:
        listed = ", ".join(_setting(name, value) for name, value in arguments.items())
        yield f"The run evaluates at every client, pools metrics by their mean, and ignores the ServerApp's {listed}."


def _config_notices(params: Mapping[str, Any], function: str, sent: Any) -> Iterator[str]:
    """Name the part of a function's config that the run cannot take over from the ServerApp."""
    sends = f"the run sends only {ROUND_KEY} and its `params`, which are the same in each round and function"
    if sent is COMPUTED:
        yield f"The ServerApp computes a config for {function}, and {sends}."
        return
    supplied = {ROUND_KEY, *params}
    missing = [str(key) for key in sent if key not in supplied]
    if missing:
        yield f"The ServerApp computes {', '.join(missing)} for the config of {function}, and {sends}."


def _param_notices(config: RunConfig, source: Source, server: ServerSettings, text: str) -> Iterator[str]:
    """Name the params that the app does not seem to read. ``text`` is its source code."""
    config_keys = list(source.config)
    for sent in server.configs.values():
        if sent is not COMPUTED:
            config_keys += map(str, sent)
    for name in config.params:
        if name in config_keys:
            continue
        is_quoted = re.search(rf"""["']{re.escape(name)}["']""", text)
        respelled = [key for key in config_keys if key.replace("_", "-") == name.replace("_", "-")]
        # A key that differs only in hyphens and underscores suggests a typo, even if the code quotes the param's name.
        if respelled or not is_quoted:
            close = respelled or difflib.get_close_matches(name, config_keys, n=1)
            advice = f" Did you mean {close[0]}?" if close else ""
            yield f"The config of {source.name} has no key {name}, so that param may have no effect.{advice}"


def _client_notices(config: RunConfig, text: str) -> Iterator[str]:
    """Name what a ClientApp with this source code experiences differently than in Flower."""
    if config.has_equal_weights:
        yield "The run gives all updates the same weight, and Flower weighs them by num-examples."
    if re.search(r"\b(context|ctx)\.state\b", text):
        yield "context.state keeps what train changes. Unlike Flower, fedbus drops what evaluate changes."
    if re.search(r"""["']partition-id["']\s+(not\s+)?in\b""", text):
        yield (
            "The app tests for partition-id, which fedbus always sets. If it then reads simulated data, each site "
            "needs --node-config partition-id= to remove the key."
        )
    if "BatchNorm" in text:
        # Updates must fit a fixed-point sum, and the running variance of a batch norm can change by a lot.
        bound = value_bound(config.selected_users, MAX_WEIGHT)
        yield f"Unlike Flower, a round may change a value, such as a running variance, by at most {bound:.0f}."


def _setting(name: str, value: Any) -> str:
    return f"{name}={value}" if is_plain(value) else name
