"""Remember the options that protect a site, so that a start without one of them sends no more than before.

Each start adds its protections to those in the site's folder. Only ``--forget`` ends one, or another value for it.
Options that loosen, such as ``--allow`` and ``--no-ask``, hold for one start. ``--epsilon`` is in the ledger.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Literal, Self

from pydantic import TypeAdapter, ValidationError

from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.systems import create_private_folder, shell_line
from fedbus.bus.schemas.values import Frozen
from fedbus.sites.records.audit import last_note, write_note
from fedbus.sites.records.study_book import STUDIES, operator

Option = Literal[
    "without",
    "map",
    "helper",
    "keep-scores",
    "min-count",
    "run",
    "code",
    "FEDBUS_REQUIRE_PROTECTION",
    "FEDBUS_MIN_NOISE",
    "FEDBUS_MIN_USERS",
    "FEDBUS_MAX_EPSILON",
]
_DEMANDS: dict[Option, str] = {
    "FEDBUS_REQUIRE_PROTECTION": "requires_protection",
    "FEDBUS_MIN_NOISE": "min_noise",
    "FEDBUS_MIN_USERS": "min_users",
    "FEDBUS_MAX_EPSILON": "max_epsilon",
}
"""The field of ``ClientPolicy`` that each variable sets."""
_REPEATABLE = ("without", "map", "helper")
_SINGLE = ("keep-scores", "min-count", "run", "code", *_DEMANDS)
_PLACEHOLDERS = {"helper": "KEY", "run": "NAME", "code": "FILE"}
"""What the operator has to type for a protection whose value the folder lacks."""
_NOT_FORGOTTEN = {
    "ask": "use --no-ask",
    "epsilon": "one exact answer would break its promise; to answer without noise all the same, use a new folder",
}
_NONE = "none"
log = logging.getLogger(__name__)


class ProtectionUse(Frozen):
    """One use of an option.

    Attributes:
        subject: the column, the old side of a rule, or the helper, for an option that can be repeated.
        value: the option's argument. If it is None, each start has to give it or forget it.
    """

    option: Option
    subject: str = ""
    value: str | None = ""

    @property
    def name(self) -> str:
        """The argument of ``--forget`` that ends it."""
        return f"{self.option}:{self.subject}" if self.subject else self.option

    def __str__(self) -> str:
        """Return it as the operator types it."""
        value = self.value
        if value is None:
            value = ":".join(filter(None, (self.subject, _PLACEHOLDERS[self.option])))
        if self.option in _DEMANDS:
            return f"{self.option}={value}"
        return shell_line(filter(None, (f"--{self.option}", value)))


_STORED = TypeAdapter(tuple[ProtectionUse, ...])


class Protections:
    """The options of one start that limit what the site sends, such as ``--without`` and ``--min-count``."""

    def __init__(self, protections: Iterable[ProtectionUse] = ()) -> None:
        self._all = tuple(protections)

    def __iter__(self) -> Iterator[ProtectionUse]:
        return iter(self._all)

    @classmethod
    def of_options(
        cls,
        *,
        without: Sequence[str] = (),
        mapping: Sequence[str] = (),
        keeps_scores: bool = False,
        min_count: int | None = None,
        run: str | None = None,
        has_code: bool = False,
        policy: ClientPolicy | None = None,
    ) -> Self:
        """Return those that the options of ``fedbus site join`` and the environment state."""
        policy = policy or ClientPolicy()
        found = [ProtectionUse(option="without", subject=column, value=column) for column in without]
        found += map(_rule, mapping)
        found += [
            ProtectionUse(option="helper", subject=name, value=f"{name}:{key}") for name, key in policy.pins.items()
        ]
        if keeps_scores:
            found.append(ProtectionUse(option="keep-scores"))
        if has_code:
            # Own code may hide columns or add noise. But a site runs only code that its command names.
            found.append(ProtectionUse(option="code", value=None))
        values: dict[Option, object] = {"min-count": min_count, "run": run}
        values |= {variable: getattr(policy, field) for variable, field in _DEMANDS.items()}
        found += [ProtectionUse(option=option, value=str(value)) for option, value in values.items() if value]
        return cls(found)

    @classmethod
    def of_site(cls, folder: Path) -> Self | None:
        """Return those that a folder remembers, or None if it has no record of any."""
        path = _file_in(folder)
        try:
            if path.exists():
                return cls(_STORED.validate_json(path.read_bytes()))
            note = last_note(folder, "protections")
            return cls(_STORED.validate_python(note.get("record"))) if note else None
        except ValidationError, OSError:
            hint = "restore it, or delete it; the site then takes its options from its audit trail"
            raise WrongUsageError(f"cannot read the site's options in {path.absolute()}", hint=hint) from None

    def added_to(self, remembered: Protections, forget: Sequence[str]) -> Protections:
        """Return these together with the remembered ones that they do not replace, and log what that changes.

        Raises:
            WrongUsageError: ``forget`` has no name of a protection, or a remembered one lacks its value.
        """
        for name in forget:
            _check_name(name)
        given = {protection.name: protection for protection in self}
        for name in sorted(set(forget) - {protection.name for protection in remembered}):
            # This is not an error, because a service repeats its options at each start.
            log.warning("--forget %s has no effect, because the site does not remember that", name)
        kept = []
        for earlier in remembered:
            if earlier.name in given:
                if earlier.value not in (None, given[earlier.name].value):
                    log.warning("%s replaces %s", given[earlier.name], earlier)
            elif earlier.name in forget:
                log.warning("this site now runs without %s", earlier)
            else:
                kept.append(earlier)
        _check_values(kept)
        for protection in kept:
            log.info("%s still holds, as before in this folder; %s ends that", protection, _forgetting([protection]))
        return Protections([*kept, *self])

    def keep(self, folder: Path) -> None:
        """Store them for later starts, and note a change in the audit trail. Call it once the folder is locked."""
        lasting = Protections(protection for protection in self if not _is_loose(protection))
        lines = [str(protection) for protection in lasting] or [_NONE]
        noted = last_note(folder, "protections")
        if set(lines) != set(noted["lines"] if noted else [_NONE]):
            record = _STORED.dump_python(lasting._all, mode="json")
            write_note(folder, "protections", by=operator(), lines=lines, record=record)
        lasting.write(folder)

    def write(self, folder: Path) -> None:
        """Replace the file that has them."""
        path = _file_in(folder)
        create_private_folder(path.parent)
        write_atomically(path, _STORED.dump_json(self._all, indent=1))

    def values(self, option: Option) -> tuple[str, ...]:
        """Return the arguments of all uses of an option."""
        return tuple(protection.value or "" for protection in self if protection.option == option)

    @property
    def keeps_scores(self) -> bool:
        """Whether the site sends no scores."""
        return bool(self.values("keep-scores"))

    @property
    def min_count(self) -> int:
        """The fewest examples behind a number that the site sends."""
        return max(map(int, self.values("min-count")), default=MIN_COUNT)

    @property
    def only_run(self) -> str | None:
        """The only run in which the site takes part, if it names one."""
        return next(iter(self.values("run")), None)

    @property
    def policy(self) -> ClientPolicy:
        """The masks and the noise that the site demands of runs."""
        pins = [pin.partition(":") for pin in self.values("helper")]
        return ClientPolicy(
            requires_protection=bool(self.values("FEDBUS_REQUIRE_PROTECTION")),
            pins={name: key for name, _, key in pins},
            min_noise=max(map(float, self.values("FEDBUS_MIN_NOISE")), default=0.0),
            min_users=max(map(int, self.values("FEDBUS_MIN_USERS")), default=0),
            max_epsilon=min(map(float, self.values("FEDBUS_MAX_EPSILON")), default=None),
        )


def _file_in(folder: Path) -> Path:
    return folder / STUDIES / "protections.json"


def _rule(rule: str) -> ProtectionUse:
    """Return a rule of ``--map``. It can hide a rare value in a frequent one, or the name of a column."""
    # Imported here, because it loads the readers of data files, which a site with own code may lack.
    from fedbus.data.sites.mapping import old_and_new

    return ProtectionUse(option="map", subject=old_and_new(rule)[0], value=rule)


def _is_loose(protection: ProtectionUse) -> bool:
    """Return whether an option protects no more than its absence."""
    return protection.option == "min-count" and int(protection.value or 0) <= MIN_COUNT


def _check_name(name: str) -> None:
    option, _, subject = name.partition(":")
    if name in _NOT_FORGOTTEN:
        raise WrongUsageError(f"--forget cannot end --{name}", hint=_NOT_FORGOTTEN[name])
    if not (name in _SINGLE or (option in _REPEATABLE and subject)):
        names = ", ".join(("without:COLUMN", "map:OWN", "helper:NAME", *_SINGLE))
        raise WrongUsageError(f"--forget cannot end {name!r}", hint=f"it takes {names}")


def _check_values(kept: Sequence[ProtectionUse]) -> None:
    """Refuse to start without a protection that the folder knows of, but cannot supply."""
    if lacking := [protection for protection in kept if protection.value is None]:
        options = " ".join(map(str, lacking))
        raise WrongUsageError(
            f"this site has run with {options}, and would send more without that",
            hint=f"add it again, or add {_forgetting(lacking)}",
        )


def _forgetting(protections: Iterable[ProtectionUse]) -> str:
    return " ".join(shell_line(["--forget", protection.name]) for protection in protections)
