"""The HTTP paths that only the dashboard needs: forms, uploads, downloads and audits. The gateway mounts them.

Open ``routes.py`` first, which lists each path with the role that it needs. An *upload* is the files that an
administrator has sent for runs. A *job* does slow work in another process, so that the gateway stays responsive. A
response's ``said`` is a sentence for the dashboard to show.

- Runs: ``run_control``, ``run_deletion``, ``settings_form``, ``status`` and ``invitations``.
- Uploads: ``data_control``, ``data_folder`` and ``photo_choices``.
- Jobs: ``data_jobs`` runs the programs ``data_worker``, ``label_upload`` and ``start_worker``, which report through
  ``worker_process`` and ``upload_listener``.
- Runs that need a build: ``built_runs`` serves ``visitor_form`` and ``site_form``, which share ``typed_classes``.
- Owners of photos: ``site_runs`` starts their run, and ``owner_links`` invites them.
- Visitors: ``embedding`` and ``undo``.
- Researchers: ``research`` and ``study_upload``.
- Results: ``downloads``, ``write_download``, ``run_photos`` and ``privacy_audits``.
"""
