"""Accounts, users and keys in a real PostgreSQL, tested against the contract of identity stores."""

import pytest

from cqs.store.postgres.identity import PostgresIdentities
from tests.contract.store.identity_suite import (
    test_change_needs_the_version_below_it,
    test_change_of_a_dropped_user_does_not_hit_its_namesake,
    test_keys_go_with_their_user_and_no_others,
    test_many_records_are_saved_in_one_step_unless_anything_has_changed,
    test_new_store_knows_nobody,
    test_of_two_changes_at_once_one_is_refused,
    test_record_is_made_once,
    test_records_come_in_the_order_of_their_names,
    test_usage_of_keys_is_kept_apart_from_the_identities,
    test_user_needs_an_account_and_a_key_a_user,
    test_version_grows_with_every_change_and_with_no_other_call,
    test_what_was_saved_is_read_back_whole,
    test_write_for_one_account_does_not_reach_the_users_of_another,
)
from tests.support.needs import needs

__all__ = [
    "test_change_needs_the_version_below_it",
    "test_change_of_a_dropped_user_does_not_hit_its_namesake",
    "test_keys_go_with_their_user_and_no_others",
    "test_many_records_are_saved_in_one_step_unless_anything_has_changed",
    "test_new_store_knows_nobody",
    "test_of_two_changes_at_once_one_is_refused",
    "test_record_is_made_once",
    "test_records_come_in_the_order_of_their_names",
    "test_usage_of_keys_is_kept_apart_from_the_identities",
    "test_user_needs_an_account_and_a_key_a_user",
    "test_version_grows_with_every_change_and_with_no_other_call",
    "test_what_was_saved_is_read_back_whole",
    "test_write_for_one_account_does_not_reach_the_users_of_another",
]

pytestmark = needs("pg_ctlcluster")


@pytest.fixture
async def store(home):
    return PostgresIdentities((await home.open()).pool)
