"""Readers of file formats. Each returns what a file contains, without choosing labels or inputs."""
