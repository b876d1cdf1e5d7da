"""Keep the persons of the training out of the latest examples, which `--latest` holds out.

Users such as shops or sensors may be in both parts, because a forecast is about them. But if each has only one label,
there is nothing to forecast, and a model would score by recognising them.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.data.errors import PreparationError
from fedbus.data.example_groups import Groups, groups_of, in_groups_of, keep_their_label
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.related import label_keys, persons_in
from fedbus.data.split_defaults import MIN_USERS
from fedbus.data.splits import ROW, Splitter
from fedbus.data.tables.origin import Origin
from fedbus.data.wording import number_of

_MOST_LEFT_OUT = 0.75
"""If a larger share of the latest examples has known persons, the rest is no longer the test set that was asked for."""


def without_known_persons(
    parts: tuple[list[int], ...],
    users: Sequence[str | None],
    labels: Sequence[str | None],
    origin: Origin | None,
    options: SourceOptions,
    splitter: Splitter,
) -> tuple[list[int], ...]:
    """Return the result of `Splitter.indices`, without the latest examples whose persons the training has.

    Raises PreparationError if few remain.
    """
    if len(parts) == 1 or not options.latest or options.split == "within-users":
        return parts
    training, latest = parts
    keys = label_keys(origin) if origin else None
    if keys is None:
        keys = groups_of(labels)
    # With a class for each user, the model is meant to recognise them.
    has_many_users = len({*users} - {None}) >= max(MIN_USERS, len({*labels}) + 1)
    found: tuple[Groups, str] | None
    if has_many_users and keep_their_label(groups_of(users), keys):
        found = groups_of(users), "user"
    else:
        found = _persons(users, origin, options, splitter)
    if found is None:
        return parts
    groups, column = found
    is_known = in_groups_of(groups, training)
    kept = [index for index in latest if not is_known[index]]
    known = len(latest) - len(kept)
    reason = f"share their {column} with training examples"
    if known > _MOST_LEFT_OUT * len(latest):
        problem = f"{known:,} of the {len(latest):,} latest examples {reason}"
        hint = "to test on new ones, remove --latest"
        if keep_their_label(groups, keys):
            raise PreparationError(f"{problem}, which give their label away", hint=hint)
        raise PreparationError(problem, hint=f"{hint}; to forecast for the same ones, add --split within-users")
    if known:
        splitter.note(f"test examples that {reason} are left out: {number_of(known, 'examples')}")
    return training, kept


def _persons(
    users: Sequence[str | None], origin: Origin | None, options: SourceOptions, splitter: Splitter
) -> tuple[Groups, str] | None:
    """Return the persons of the examples and their column, if the table has any."""
    asks_for_end_of_each_user = options.latest == ROW and any(users)
    found = persons_in([origin], options, splitter.find_persons) if origin and not asks_for_end_of_each_user else None
    if found is None:
        return None
    persons, column = found
    # The numbers of persons may begin again for each user.
    return groups_of(zip(users, persons.tolist(), strict=True)), column
