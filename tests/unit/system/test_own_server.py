"""``fedbus nats-config`` updates the logins of an earlier version, and loses neither passwords nor edits."""

from pathlib import Path

import pytest

from fedbus.bus.broker.accounts import authorization, new_passwords
from fedbus.bus.broker.cluster import common_config
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.system.own_server import ACCOUNT_CONFIG, CONFIG, NEXT_CONFIG, ConfigExistsError, write_logins

HOSTS = ["one", "two", "three"]


def write_earlier(folder: Path, more: str = "") -> dict[str, str]:
    passwords = new_passwords()
    for role, password in passwords.items():
        (folder / f"{role}.env").write_text(f"NATS_USER={role}\nNATS_PASSWORD={password}\n")
    (folder / CONFIG).write_text(authorization(passwords) + more)
    return passwords


@pytest.mark.parametrize("hosts", [(), HOSTS])
def test_an_update_keeps_the_passwords_the_cluster_and_the_account(tmp_path: Path, hosts: list[str]) -> None:
    routes = common_config(HOSTS)
    passwords = write_earlier(tmp_path, routes)
    write_logins(tmp_path, cluster=hosts)
    current, following = (tmp_path / CONFIG).read_text(), (tmp_path / NEXT_CONFIG).read_text()
    assert ("FEDBUS" in current, "FEDBUS" in following) == (False, True)
    for text in (current, following):
        assert routes in text
        assert all(password in text for password in passwords.values())
    with pytest.raises(ConfigExistsError):
        write_logins(tmp_path)


def test_new_passwords_do_not_hide_the_streams_in_another_account(tmp_path: Path) -> None:
    passwords = write_earlier(tmp_path)
    write_logins(tmp_path, force=True)
    config = (tmp_path / CONFIG).read_text()
    assert "FEDBUS" not in config
    assert not any(password in config for password in passwords.values())


@pytest.mark.parametrize("edit", ['tls { cert_file: "a" }\n', '  {user: shop, password: "b"}\n'])
def test_an_edited_config_is_kept(tmp_path: Path, edit: str) -> None:
    write_earlier(tmp_path, edit)
    with pytest.raises(ConfigExistsError):
        write_logins(tmp_path)
    assert (tmp_path / CONFIG).read_text().endswith(edit)


def test_a_changed_permission_is_kept(tmp_path: Path) -> None:
    write_logins(tmp_path)
    edited = (tmp_path / CONFIG).read_text().replace("allow", "deny", 1)
    (tmp_path / CONFIG).write_text(edited)
    with pytest.raises(OutputTakenError, match=CONFIG):
        write_logins(tmp_path)
    assert (tmp_path / CONFIG).read_text() == edited


def test_other_hosts_need_force(tmp_path: Path) -> None:
    write_earlier(tmp_path, common_config(HOSTS))
    with pytest.raises(ConfigExistsError):
        write_logins(tmp_path, cluster=["one", "two", "four"])


def test_a_named_account_keeps_its_streams_and_gains_the_accounts_of_the_roles(tmp_path: Path) -> None:
    passwords = write_earlier(tmp_path)
    earlier = (tmp_path / CONFIG).read_text().replace("authorization:", '"lab":')
    (tmp_path / CONFIG).unlink()
    (tmp_path / ACCOUNT_CONFIG).write_text(earlier)
    write_logins(tmp_path, account_name="lab")
    config = (tmp_path / ACCOUNT_CONFIG).read_text()
    assert config.startswith('"lab":')
    assert '"lab_reader":' in config
    assert passwords["reader"] in config
