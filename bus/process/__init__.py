"""What every process needs: logs, safe writing of files, asyncio tasks, optional packages and crash points.

Start with ``tasks``, through which fedbus starts and stops its asyncio tasks. A *crash point* is a named step at which
a test can kill the process.

- Files: ``files``, ``private``, ``file_locks``, ``file_names``, ``temporary_folders``, ``digests`` and ``disks``.
- Results: ``outputs``, which names its parts, ``failed_writes``, and ``folder_locks`` for a command's folder.
- The process: ``logs``, ``throttled_log``, ``crash_points``, ``children``, ``garbage`` and ``free_memory``.
- What is installed: ``installation``, ``site_packages`` and ``server_features``.
- The network: ``tls`` and ``usage_reports``.
- What differs on Windows: ``systems``.
"""
