"""Run ``fedbus WORDS`` in a folder: ``python -m tests.commands.program FOLDER WORDS``.

This module imports nothing of the tests, because they change environment variables.
"""

import os
import sys

if __name__ == "__main__":
    os.chdir(sys.argv[1])
    sys.argv[:2] = ["fedbus"]
    from fedbus.agents.tools.cli.main import main

    main()
