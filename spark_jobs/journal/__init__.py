"""Reads event journals into Spark, and determines whether they are complete."""
