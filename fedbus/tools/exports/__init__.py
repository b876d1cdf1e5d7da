"""Export a run's metrics to experiment trackers and to table files.

Each target is a module with an ``Export`` class. An export reads a run from its first event and follows it live to its
end. Exporting a run again replaces or continues the earlier export. Only traces are sent again, with the same ids.
"""
