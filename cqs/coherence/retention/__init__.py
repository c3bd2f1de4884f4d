"""Removes messages for their age, without trusting one clock, and sets damaged ones aside."""
