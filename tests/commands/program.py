"""Run a module as ``python -m`` does, with forked children: ``python -m tests.commands.program MODULE [ARGUMENT …]``.

This module imports nothing of the tests that changes environment variables.
"""

import os
import runpy
import sys

COMMAND = "fedbus"
WITH_CHILDREN = (["up"], ["demo"], ["client"])
"""First arguments of the commands that start agents or clients."""

if __name__ == "__main__":
    module, *arguments = sys.argv[1:]
    if module == COMMAND and arguments[:1] in WITH_CHILDREN:
        from tests.commands.launcher import fork_the_next_server

        fork_the_next_server()
    if os.path.isfile(f"{module}.py"):
        sys.path.insert(0, os.getcwd())
    sys.argv = [module, *arguments]
    runpy.run_module(module, run_name="__main__", alter_sys=True)
