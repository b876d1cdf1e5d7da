"""A site's work in fits and studies."""
