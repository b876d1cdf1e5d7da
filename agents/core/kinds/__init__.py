"""The kinds of runs that need no extension: simulated users and sites, who train with an engine or with own code."""
