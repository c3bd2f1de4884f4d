"""SNS's filter policies, which choose the messages that a subscription gets. The package performs no I/O.

`parser` parses a policy once, and `mistakes` says where it is wrong. `pattern` and `conditions` match it against a
message's attributes or body, which `documents` reads and `tables` arranges. `index` skips most policies that can't
match. Lambda's filters (`event_patterns`) share most conditions.
"""
