"""Run compose.yaml on a machine without a Docker engine. Open ``check.py`` first.

Compose reads the file, and runc runs the containers, as with Docker. Only the daemon between them is imitated, after
``daemon/oci_linux.go`` of moby. Its filters of system calls, its firewall, published ports and restarts are left out.
"""
