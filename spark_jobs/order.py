"""The names that `spark_jobs.checks.order` had in version 0.1.0."""

from spark_jobs.checks.order import (
    ORDER_RECEIVED,
    ORDER_SENT,
    PatienceSort,
    measure_order,
    measure_order_by,
    rank_messages,
)

__all__ = ["ORDER_RECEIVED", "ORDER_SENT", "Piles", "order_by", "order_of", "places_of"]

Piles = PatienceSort
order_by = measure_order_by
order_of = measure_order
places_of = rank_messages
