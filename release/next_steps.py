"""Tell the owner how to publish a release that has passed its checks."""

from __future__ import annotations

from release.building import Release


def next_steps(release: Release, *, has_address: bool, has_tag: bool) -> str:
    """Return the numbered steps that are left, with their commands."""
    tag = f"v{release.version}"
    steps = []
    if not has_address:
        steps.append(
            "Set Repository under [project.urls] in pyproject.toml, commit, and run `make release` again.\n"
            "   Without it, the README on an index has no links and no picture."
        )
    if has_tag:
        steps.append(_step("Push the tag, to which the README's links lead:", f"git push origin HEAD {tag}"))
    else:
        create_tag = f"git tag -a {tag} -m 'fedbus {release.version}'"
        steps.append(_step("Tag this commit, once CI has passed:", create_tag, f"git push origin HEAD {tag}"))
    steps += [
        _step(
            "Upload. The names fedbus and fedbus-site on PyPI, and fedbus-client on npm, must be free or yours:",
            f".venv/bin/twine upload {release.folder}/*.whl {release.source}",
            f"npm publish ./{release.client}",
        ),
        "Attach all these files to the tag's release page. Sites compare their invitation with SHA256SUMS.\n"
        f"   {release.manual.name} also works on any server for static files.",
        "In the repository's settings, allow private reports of vulnerabilities, which SECURITY.md asks for.",
        "Raise next-release in pyproject.toml with the next commit.",
    ]
    return "\n".join(f"{number}. {step}" for number, step in enumerate(steps, start=1))


def _step(sentence: str, *commands: str) -> str:
    return "\n     ".join([sentence, *commands])
