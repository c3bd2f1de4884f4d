"""A big tenant enqueues 3,000 jobs, and then a small one enqueues three. In a pool they take turns, so the small
tenant does not wait for the big one. Starts its own server."""

import asyncio
import os

from cqs.consumer import App, get_current_job
from cqs.testing import Server

app = App(pool="jobs")
done: list[str] = []


@app.task
async def send_mail(to: str) -> None:
    done.append(get_current_job().tenant)
    if len(done) <= 8:
        print(f"job {len(done)}: {done[-1]:<5} mails {to}")


async def main() -> None:
    newsletter = send_mail.with_options(zone="big/newsletter")
    await asyncio.gather(*(newsletter.enqueue(f"reader-{number}") for number in range(3_000)))
    print("big has enqueued 3,000 jobs")
    for user in ("ann", "bob", "cleo"):
        await send_mail.with_options(zone=f"small/{user}").enqueue(user)
    print("small has enqueued 3 jobs behind them")

    await app.run_until_idle(concurrency=1)  # in production: cqs work fair_jobs:app

    last = max(place for place, tenant in enumerate(done, 1) if tenant == "small")
    print(f"small was done after {last} of {len(done):,} jobs")


if __name__ == "__main__":
    with Server() as server:
        os.environ.update(server.environ)
        asyncio.run(main())
