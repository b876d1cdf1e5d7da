"""``python -m fedbus`` is the same as ``fedbus``."""

from fedbus.tools.cli.main import main

if __name__ == "__main__":
    main()
