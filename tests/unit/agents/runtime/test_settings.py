"""Checks of the environment: invalid values and misspelled names are reported."""

from __future__ import annotations

import pytest

from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime import environment_checks as module
from fedbus.agents.runtime.environment_checks import check_environment, warn_of_misspelled
from fedbus.agents.runtime.environment_checks import settings_classes as classes
from fedbus.agents.runtime.settings import SettingsError, variables
from fedbus.bus.broker.settings import BusSettings
from fedbus.cli.main import LOGIN_VARIABLES

RIGHT_NAMES = {
    "FEDBUS_LABELER_CACHE": "FEDBUS_LABELLER_CACHE",
    "FEDBUS_GATEWAY_ORIGIN": "FEDBUS_GATEWAY_ORIGINS",
    "FEDBUS_REPLICA": "FEDBUS_REPLICAS",
    "FEDBUS_LOGJSON": "FEDBUS_LOG_JSON",
    "FEDBUS_CHROMUIM": "FEDBUS_CHROMIUM",
    "FEDBUS_METRICS_PORTS": "FEDBUS_METRICS_PORT",
    "NATS_USR": "NATS_USER",
    "NATS_PASWORD": "NATS_PASSWORD",
    "NATS_CRED": "NATS_CREDS",
}
INVALID = {
    "FEDBUS_GATEWAY_ORIGINS": ('["http://x"', "FEDBUS_GATEWAY_ORIGINS: it is not valid JSON; write"),
    "FEDBUS_GATEWAY_HOSTS": ("[1]", "FEDBUS_GATEWAY_HOSTS: Input should be a valid string"),
    "FEDBUS_GATEWAY_PORT": ("99999", "FEDBUS_GATEWAY_PORT: Input should be less than or equal to 65535"),
    "FEDBUS_REPLICAS": ("2", "FEDBUS_REPLICAS: must be 1, 3 or 5"),
    "FEDBUS_LOG_BYTES": ("1", "FEDBUS_LOG_BYTES: Input should be greater than or equal to 4096"),
    "FEDBUS_LOG_JSON": ("perhaps", "FEDBUS_LOG_JSON: Input should be a valid boolean"),
    "FEDBUS_LABELLER_ATTEMPTS": ("many", "FEDBUS_LABELLER_ATTEMPTS: it is not a whole number"),
    "FEDBUS_METRICS_PORT": ("-1", "FEDBUS_METRICS_PORT: Input should be greater than or equal to 0"),
}


def warned(monkeypatch: pytest.MonkeyPatch, *names: str) -> list[str]:
    monkeypatch.setattr(module, "_warned", set())
    for name in names:
        monkeypatch.setenv(name, "1")
    messages: list[str] = []
    for _ in range(2):
        warn_of_misspelled(messages.append)
    return messages


@pytest.mark.parametrize("name", RIGHT_NAMES)
def test_a_misspelled_variable_is_reported_once_with_the_right_name(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert warned(monkeypatch, name) == [f"{name} is not a setting; did you mean {RIGHT_NAMES[name]}?"]


def test_settings_and_unrelated_variables_are_not_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    known = [name for settings in classes() for name in variables(settings) if name.startswith("FEDBUS_")]
    # The last ones are variables of scripts and of compose.yaml.
    others = [
        "NATS_NKEY",
        "NATS_CONTEXT",
        "NATS_TIMEOUT",
        "NATS_SERVICE_HOST",
        "NATS_PORT",
        "fedbus_replicas",
        "FEDBUS_INSTALL",
        "FEDBUS_JOIN_TOKEN",
        "FEDBUS_PAGE",
        "FEDBUSY_REPLICA",
    ]
    assert warned(monkeypatch, *known, *others) == []


def test_login_variables_are_settings() -> None:
    assert variables(BusSettings) > LOGIN_VARIABLES


@pytest.mark.parametrize("name", INVALID)
def test_an_invalid_value_is_reported_with_its_variable(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    check_environment()
    value, message = INVALID[name]
    monkeypatch.setenv(name, value)
    with pytest.raises(SettingsError) as raised:
        check_environment()
    assert raised.value.message.startswith(message)


@pytest.mark.parametrize(
    ("value", "hosts"),
    [
        ("hub.example.test", ("hub.example.test",)),
        ("hub.example.test, fl.example.test,", ("hub.example.test", "fl.example.test")),
        ('["hub.example.test", "fl.example.test"]', ("hub.example.test", "fl.example.test")),
        ("[]", ()),
        ("", ()),
    ],
)
def test_a_list_can_be_written_with_commas_or_as_json(
    value: str, hosts: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FEDBUS_GATEWAY_HOSTS", value)
    monkeypatch.setenv("FEDBUS_GATEWAY_ORIGINS", value)
    settings = GatewaySettings()
    assert settings.hosts == hosts
    assert settings.origins == tuple(f"https://{host}" for host in hosts)
