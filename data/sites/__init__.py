"""Data that stay at several sites: read them, summarise them, and merge the summaries into one schema."""
