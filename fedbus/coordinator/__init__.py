"""What a coordinator does about its sites: invite them, look them up, keep the audit trail, and erase their data."""
