"""Compare the results of plans with R and DataSHIELD, and time them at live sites."""
