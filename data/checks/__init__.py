"""Check prepared data for what makes figures too good or meaningless, whatever format they came from."""
