"""The HTTP paths that only the dashboard needs: forms, uploads, downloads and audits. The gateway mounts them."""
