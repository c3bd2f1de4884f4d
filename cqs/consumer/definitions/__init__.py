"""What an application declares: tasks with their arguments, policies and schedules, and hooks."""
