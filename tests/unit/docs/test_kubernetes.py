"""Check docker/kustomization.yaml against the schemas of Kubernetes, the code and compose.yaml."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import kubernetes_validate
import pytest
import yaml

from fedbus.agents.runtime.environment_checks import settings_classes
from fedbus.agents.runtime.settings import variables
from fedbus.bus.schemas.payload import roles
from fedbus.system import AGENTS

DOCKER = Path(__file__).parents[3] / "docker"
GUIDE = (DOCKER / "kubernetes/README.md").read_text()
KUSTOMIZATION: dict[str, Any] = yaml.safe_load((DOCKER / "kustomization.yaml").read_text())
FILES = [DOCKER / name for name in KUSTOMIZATION["resources"]]
OBJECTS: list[dict[str, Any]] = [resource for path in FILES for resource in yaml.safe_load_all(path.read_text())]
EXAMPLES: list[dict[str, Any]] = list(yaml.safe_load_all((DOCKER / "kubernetes" / "ingress.yaml").read_text()))
VERSION = "1.37"
PODS = {
    resource["metadata"]["name"].removeprefix("fedbus-"): resource["spec"]["template"]["spec"]
    for resource in OBJECTS
    if "template" in resource.get("spec", {})
}
SETTINGS = next(resource["data"] for resource in OBJECTS if resource["kind"] == "ConfigMap")


@pytest.mark.parametrize("resource", [*OBJECTS, *EXAMPLES], ids="{0[kind]}-{0[metadata][name]}".format)
def test_every_object_fits_the_schema_of_its_kind(resource: dict[str, Any]) -> None:
    kubernetes_validate.validate(resource, VERSION, strict=True)


def test_a_field_that_no_kind_has_is_refused() -> None:
    with pytest.raises(kubernetes_validate.ValidationError, match="replica"):
        kubernetes_validate.validate({**OBJECTS[-1], "spec": {"replica": 2}}, VERSION, strict=True)


@pytest.mark.skipif(shutil.which("kubectl") is None, reason="kubectl is not installed")
def test_kustomize_renders_the_files_as_they_are_and_the_brokers_config() -> None:
    done = subprocess.run(["kubectl", "kustomize", DOCKER], capture_output=True, text=True, check=True)
    rendered = list(yaml.safe_load_all(done.stdout))
    config = next(
        resource for resource in rendered if resource["kind"] == "ConfigMap" and "nats.conf" in resource["data"]
    )
    assert config["data"]["nats.conf"] == (DOCKER / "nats.conf").read_text()
    rendered.remove(config)
    # The suffix of the name changes with the config, which restarts the brokers.
    plain = yaml.safe_load(yaml.safe_dump(rendered).replace(config["metadata"]["name"], "fedbus-nats"))
    key = "{0[kind]} {0[metadata][name]}".format
    assert sorted(plain, key=key) == sorted(OBJECTS, key=key)


def test_two_of_every_agent_and_three_brokers_run() -> None:
    replicas = {
        resource["metadata"]["name"]: resource["spec"]["replicas"]
        for resource in OBJECTS
        if "replicas" in resource.get("spec", {})
    }
    assert replicas == {"fedbus-nats": 3, "fedbus-helper": 1, **{f"fedbus-{name}": 2 for name in AGENTS}}
    assert SETTINGS["FEDBUS_REPLICAS"] == "3"
    assert SETTINGS["NATS_URL"].split(",") == [f"nats://fedbus-nats-{n}.fedbus-nats:4222" for n in range(3)]


@pytest.mark.parametrize("name", AGENTS)
def test_an_agent_runs_its_module_and_logs_in_as_its_role(name: str) -> None:
    (container,) = PODS[name]["containers"]
    assert container["args"] == [f"fedbus.agents.{name}"]
    assert {"secretRef": {"name": f"fedbus-{name}"}} in container["envFrom"]
    assert {container[probe]["httpGet"]["path"] for probe in ("livenessProbe", "readinessProbe")} == {
        "/healthz",
        "/readyz",
    }


@pytest.mark.parametrize("name", sorted(PODS))
def test_pods_have_no_root_writable_file_system_or_service_links(name: str) -> None:
    pod = PODS[name]
    assert pod["securityContext"]["runAsNonRoot"] is True
    # Else a service named fedbus-gateway sets FEDBUS_GATEWAY_PORT.
    assert pod["enableServiceLinks"] is False
    assert pod["automountServiceAccountToken"] is False
    for container in pod["containers"]:
        rights = container["securityContext"]
        assert rights["readOnlyRootFilesystem"] is True
        assert rights["allowPrivilegeEscalation"] is False
        assert rights["capabilities"] == {"drop": ["ALL"]}
        assert "memory" in container["resources"]["limits"]


def test_secrets_are_only_named_and_the_page_creates_them() -> None:
    assert not [resource for resource in OBJECTS if resource["kind"] == "Secret"]
    named = set(re.findall(r"secret(?:Ref)?: \{ name: (\S+?)[, ]", "".join(path.read_text() for path in FILES)))
    assert named == {"fedbus-nats", "fedbus-openai", "fedbus-cli", *(f"fedbus-{name}" for name in (*AGENTS, "helper"))}
    assert {name.removeprefix("fedbus-") for name in named} - {"nats", "openai", "helper"} <= set(roles())
    assert "kubectl create secret generic fedbus-nats" in GUIDE
    assert "kubectl create secret generic fedbus-openai" in GUIDE


def test_every_variable_is_a_setting() -> None:
    given = {
        variable["name"] for pod in PODS.values() for part in pod["containers"] for variable in part.get("env", ())
    }
    known = set().union(*map(variables, settings_classes()))
    assert (given | set(SETTINGS)) - known == {"POD_NAME"}


def test_images_are_the_same_as_in_compose() -> None:
    services = yaml.safe_load((DOCKER.parent / "compose.yaml").read_text())["services"]
    images = {part["image"] for pod in PODS.values() for part in pod["containers"]}
    assert images == {services["nats"]["image"], services["gateway"]["image"]}


@pytest.mark.parametrize("name", sorted(set(PODS) - {"nats"}))
def test_pods_can_write_to_their_home_and_to_tmp(name: str) -> None:
    (container,) = PODS[name]["containers"]
    assert {mount["mountPath"] for mount in container["volumeMounts"]} == {"/tmp", "/var/lib/fedbus"}
    # A volume belongs to root. With fsGroup, the kubelet lets the pod write to it.
    assert PODS[name]["securityContext"]["fsGroup"] == 1000
