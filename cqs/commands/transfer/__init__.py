"""The commands of `cqs.transfer`: their arguments, files and output."""
