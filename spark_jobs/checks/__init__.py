"""The audit's checks and figures, and the verdict that follows from them."""
