"""Build the finding of a data check, with advice that can be pasted into `fedbus data prepare`."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.bus.process.systems import shell_line
from fedbus.data.findings import Finding
from fedbus.data.wording import one_line

MAX_NAMED = 12
"""Most columns or codes in one piece of advice. A longer command is hard to read."""


def finding(kind: str, evidence: str, advice: str, *options: str, doubtful: bool = True) -> Finding:
    """Return a finding whose advice ends with the options, quoted for a shell.

    `kind` names the check, `evidence` says what it saw, and `options` are the command-line arguments that mend the
    fault.
    """
    advice = f"{advice} {shell_line(options)}".rstrip()
    return Finding(kind=kind, evidence=one_line(evidence), advice=one_line(advice), options=options, doubtful=doubtful)


def repeated(flag: str, values: Sequence[str]) -> list[str]:
    """Return the arguments that pass an option once for each value."""
    return [part for value in values for part in (flag, value)]
