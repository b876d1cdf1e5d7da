"""Options, consoles and displays that several groups of commands use."""
