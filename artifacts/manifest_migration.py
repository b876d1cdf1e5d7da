"""Upgrade the first manifests of artifacts in memory. They have the number 1 too, but list no engines."""

from __future__ import annotations

_WHOLE = ("training_model", "eval_model", "checkpoint", "optimizer_model")
_SPLIT = ("prefix_model", "suffix_training_model", "suffix_eval_model", "suffix_checkpoint", "optimizer_model")
"""The roles that their only engine opens, without and with a frozen backbone."""


def upgraded(fields: object) -> object:
    """Return the fields of a manifest in today's form. Leave anything malformed to the validation."""
    if not isinstance(fields, dict) or not isinstance(fields.get("files"), dict):
        return fields
    # Absent files were listed as null.
    files = {role: file for role, file in fields["files"].items() if file is not None}
    roles = _WHOLE if fields.get("prefix") is None else _SPLIT
    engines = {"ort-training": roles} if files.keys() >= set(roles) else {}
    return {**fields, "files": files, "engines": fields.get("engines") or engines}
