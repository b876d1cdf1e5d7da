"""Options, consoles and displays that several groups of commands use.

Open ``command_groups.py`` first, through which every command is loaded and run. Commands print through ``console.py``,
which escapes control characters in the text of others. ``options.py`` makes options from the settings of a run, so that
no command declares these itself.
"""
