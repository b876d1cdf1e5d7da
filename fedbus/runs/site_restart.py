"""Say what does not continue when a run at sites starts from the model of an earlier run."""

from __future__ import annotations

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.data.wording import some_of


def how_to_go_on(run: str, config: RunConfig) -> str:
    """Return the advice for a run that has ended. Only some kinds of run can hand their model on."""
    command = f"fedbus run start --from {run}"
    if config.teaches_sites:
        return (
            "start a new run with the same classes, for which the sites keep their labels and features: "
            f"{command} --name NAME --start-round"
        )
    if config.is_study or _is_solved_anew(config):
        return f"start a new run with the same settings: {command}"
    return f"continue with its model: {command}"


def _is_solved_anew(config: RunConfig) -> bool:
    return config.learning.converges or bool(config.sites and config.sends_sums)


def what_begins_anew(earlier: RunConfig, new: RunConfig) -> list[str]:
    """Return a sentence for each thing that the sites do not take over. A run without sites has none."""
    if new.is_study:
        return ["All analyses begin anew."]
    if new.teaches_sites:
        return ["The sites send their sums again. They keep their labels, features and groups."]
    if _is_solved_anew(new):
        return ["The fit begins anew, with the same schema and settings."]
    if not new.sites:
        return []
    sentences = [
        "Only the model continues. Rounds count from 1 again, with the first learning rate, and the sites and the "
        "strategy begin without their earlier state."
    ]
    # The sites' own code may be a Flower app. Such an app gets the site's index among the sorted names as its
    # partition-id, and the number of sites as num-partitions.
    if new.learning.has_own_training and (moved := _moved_ids(earlier.sites, new.sites)):
        sentences.append(f"The partition-id of a Flower app changes: {some_of(moved)}.")
    if new.learning.has_own_training and len(new.sites) != len(earlier.sites):
        sentences.append(f"The num-partitions of a Flower app changes from {len(earlier.sites)} to {len(new.sites)}.")
    if new.skip_alone and not earlier.skip_alone:
        sentences.append(
            "The sites train no local-only baseline, because it would start from what they learned together."
        )
    return sentences


def _moved_ids(earlier: tuple[str, ...], new: tuple[str, ...]) -> list[str]:
    """Describe each site of both runs whose index among the sorted names changes."""
    earlier_ids = {site: index for index, site in enumerate(sorted(earlier))}
    return [
        f"{site} from {earlier_ids[site]} to {index}"
        for index, site in enumerate(sorted(new))
        if earlier_ids.get(site, index) != index
    ]
