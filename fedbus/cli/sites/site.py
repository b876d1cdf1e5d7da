"""``fedbus site``: list the commands for sites, and those by which the coordinator decides who may take part.

A site's install lacks the packages of the coordinator's commands, so the help of this group imports no command.
"""

from __future__ import annotations

import typer

from fedbus.cli.shared.command_groups import lazy

COMMANDS = {
    "Commands": {
        "invite": "fedbus.cli.sites.site_invite:invite",
        "join": "fedbus.cli.sites.site_join:join",
        "studies": "fedbus.cli.sites.site_studies:studies",
        "approve": "fedbus.cli.sites.site_studies:approve",
        "refuse": "fedbus.cli.sites.site_studies:refuse",
        "schema": "fedbus.cli.sites.site_schema:schema",
        "list": "fedbus.cli.sites.site_list:list_sites",
        "revoke": "fedbus.cli.sites.site_revoke:revoke",
        "withdraw": "fedbus.cli.sites.deletion:withdraw",
        "audit": "fedbus.cli.sites.site_audit:audit",
    },
}
"""Import paths of the commands, by their heading in the help."""
OVERVIEW = {
    "Commands": {
        "invite": "Create a token for each site, and print the commands with which it installs fedbus and joins.",
        "join": "Take part in a coordinator's runs until Ctrl-C.",
        "studies": "At a site: list what it was asked, or show one study in full.",
        "approve": "At a site: take part in a study with exactly the content that it has now.",
        "refuse": "At a site: send nothing more for a study, even if it is running.",
        "schema": "Agree on how the sites encode their data, from their counts and sums, and name conflicts.",
        "list": "List the invited sites, and show which of them are connected.",
        "revoke": "Shut a site out within two seconds.",
        "withdraw": "Revoke a site, and delete its summaries, updates, states and scores from the server.",
        "audit": "Print who did what with the data of sites, in order of time.",
    },
}
"""The rows of ``fedbus site --help``."""

app = typer.Typer(
    cls=lazy(COMMANDS, OVERVIEW), help="Train at sites, such as hospitals, which keep their data.", no_args_is_help=True
)
