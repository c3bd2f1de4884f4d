"""Turns settings into a running process. Imports nothing, so that commands such as `cqs ls` load no server."""
