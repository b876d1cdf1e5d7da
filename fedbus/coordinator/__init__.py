"""What a coordinator does about its sites: invite them, agree on a schema, keep the audit trail, and erase their data.

Open ``site_lookup.py`` first, which finds the invited sites. A site's own side is in ``fedbus.sites``.
"""
