"""The parts of a running consumer, which `cqs.consumer.consumer` connects, and the start and end of its process."""
