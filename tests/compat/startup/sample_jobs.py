"""An application for any version. `python -m sample_jobs` enqueues its jobs, which print their arguments."""

from dataclasses import dataclass
from datetime import date

from cqs.consumer import App, get_current_job

app = App(pool="tasks")


@dataclass
class Order:
    items: list[str]
    due: date


@app.task
async def ship(order: Order, seal: bytes, *, express: bool = False) -> None:
    print(get_current_job().zone, ascii(order), seal, express)


@app.task(name="reports.build")
def build_report(years: tuple[int, ...]) -> None:
    print(years)


if __name__ == "__main__":
    order = Order(["grün"], date(2030, 1, 31))
    ship.with_options(zone="acme/17", priority=1, key="order-4").enqueue_sync(order, b"\0\xff", express=True)
    build_report.enqueue_sync((2028, 2029))
