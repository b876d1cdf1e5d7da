"""What every process needs: logs, safe writing of files, asyncio tasks, optional packages and crash points."""
