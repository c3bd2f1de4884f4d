"""A call of each action on users and keys."""

from cqs.auth.policy.identity import compose
from tests.unit.auth.auth_node import OURS

CALLS = {
    "ListUsers": {"UserName": "alice"},
    "AddUser": {"UserName": "new", "Role": "operator", "Account": OURS},
    "SetPassword": {"UserName": "alice", "Password": "a long password"},
    "SetRole": {"UserName": "alice", "Role": "read_only"},
    "AddRestrictedUser": {"UserName": "new", "Account": OURS, "Policy": compose([], {"send": ["orders"]})},
    "SetUserPolicy": {"UserName": "alice", "Policy": compose([], {"send": ["orders"]})},
    "CheckAccess": {"UserName": "alice", "Action": "SendMessage", "Resource": "orders"},
    "SetUserEnabled": {"UserName": "alice", "Enabled": False},
    "DropUser": {"UserName": "alice"},
    "AddKey": {"UserName": "alice"},
    "SetKeyEnabled": {"KeyId": "AKIAALICE", "Enabled": False},
    "DropKey": {"KeyId": "AKIAALICE"},
    "AddTrust": {"UserName": "alice", "Issuer": "kubernetes", "Audience": "cqs", "Subjects": ["billing"]},
    "DropTrust": {"UserName": "alice", "Issuer": "kubernetes"},
    "ResealKeys": {},
}
