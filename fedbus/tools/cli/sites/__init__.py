"""The commands of sites and helpers, and those with which a coordinator manages them."""
