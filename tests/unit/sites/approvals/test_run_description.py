"""A site logs what each run asks of it."""

from dataclasses import replace

from fedbus.artifacts.code_manifest import CodeManifest
from fedbus.sites.approvals.run_description import describe_study
from tests.unit.sites.examples.test_site_data import agree, code_run, own_folder, patients, site

__all__ = ["own_folder"]


def test_the_log_names_label_columns_model_and_settings_in_four_lines() -> None:
    agree(site("lyon", patients()))
    run = code_run()
    config = run.started.config.model_copy(update={"code_digest": "c" * 64, "params": {"path": "a\nsettings: none"}})
    manifest = CodeManifest.model_construct(name="study.py", trainable_count=1_200)
    run = replace(run, started=run.started.model_copy(update={"config": config}), manifest=manifest)

    label, columns, model, settings = "\n".join(describe_study(run)).splitlines()
    table = run.dataset.table
    assert label == f"label: {table.label.name!r} ({', '.join(map(repr, table.label.classes))})"
    assert all(repr(column.name) in columns for column in table.columns)
    assert "'age' (number)" in columns
    assert model.startswith("model: 'study.py' with 1,200 trained parameters")
    assert model.endswith("trained by the site's own code (digest cccccccccccc)")
    assert settings.startswith(r'settings: params.path="a\nsettings: none", seed=')
    assert f"training.learning_rate={config.training.learning_rate}" in settings
    assert "augmentation.cos" not in settings
