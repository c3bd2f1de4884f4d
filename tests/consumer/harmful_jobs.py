"""The app that test_harm.py runs. Its jobs write what they do to the file `events`."""

import asyncio
import contextvars
import ctypes
import multiprocessing
import os
import resource
import subprocess
import sys
import threading
import time
from concurrent.futures import ProcessPoolExecutor

from cqs.consumer import App

app = App(pool="jobs")
user = contextvars.ContextVar("user", default="nobody")
kept = []


def record(event, value=None):
    with open("events", "a") as file:
        file.write(f"{event} {os.getpid() if value is None else value}\n")


app.on_start(lambda: record("on_start"))
app.on_stop(lambda: record("on_stop"))


@app.task(retries=0)
def healthy(seconds: float = 0):
    time.sleep(seconds)
    record("healthy")


@app.task
async def log_in():
    record("user", user.get())
    user.set("ann")


@app.task
async def enqueue_another():
    print("enqueuing")
    await healthy.enqueue()


@app.task(retries=0)
def segfault():
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    ctypes.string_at(0)


@app.task(retries=None, backoff=0)
def always_exit():
    os._exit(7)


@app.task(retries=1, backoff=0, timeout=0.5)
def hang():
    threading.Event().wait()


@app.task(retries=0, timeout=0.5, concurrency=1)
def hang_at_limit():
    threading.Event().wait()


@app.task(retries=0, timeout=0.5)
async def hang_in_executor():
    await asyncio.to_thread(threading.Event().wait)


@app.task(concurrency=1)
async def limited():
    await asyncio.Event().wait()


@app.task(retries=0)
def interrupt():
    raise KeyboardInterrupt


@app.task(retries=0)
async def exit_in_task():
    async def leave():
        sys.exit(3)

    await asyncio.create_task(leave())


@app.task(retries=0)
def terminate_child():
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(600,))
    child.start()
    child.terminate()
    child.join()
    record("exit_code", child.exitcode)


@app.task(retries=0)
def fork(ending: str = "return"):
    if pid := os.fork():
        record("forked", f"{ending}:{os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])}")
    elif ending != "return":
        raise {"exit": SystemExit(3), "quit": SystemExit(), "raise": OSError("in a fork")}[ending]


@app.task(retries=0)
async def fork_async(ending: str):
    fork(ending)


@app.task(retries=0)
async def fork_in_thread():
    await asyncio.to_thread(fork)


@app.task
async def start_much():
    threading.Thread(target=time.sleep, args=(600,), daemon=False).start()
    kept.append(ProcessPoolExecutor(1, multiprocessing.get_context("fork")))
    pid = kept[-1].submit(os.getpid).result()
    kept[-1].submit(time.sleep, 600)
    record("pid", pid)
    await asyncio.to_thread(time.sleep, 600)


@app.task
async def block_loop():
    record("pid")
    time.sleep(600)  # noqa: ASYNC251


@app.task
def hold_interpreter():
    record("pid", subprocess.Popen(["sleep", "600"]).pid)
    record("pid")
    ctypes.PyDLL(None).sleep(600)


@app.task
def grow():
    kept.append(b"x" * (200 << 20))


@app.task(retries=0)
def hold_until_released():
    fifo = os.open("fifo", os.O_RDWR)
    libc, events = ctypes.PyDLL(None), os.open("events", os.O_WRONLY | os.O_APPEND)
    libc.write(events, b"holding 1\n", 10)
    libc.read(fifo, ctypes.create_string_buffer(1), 1)


@app.task
def start_processes(with_bare_environment: bool):
    record("pid", subprocess.Popen(["sleep", "600"], env={} if with_bare_environment else None).pid)
    os.system("sleep 600 & echo pid $! >> events")
    if not (pid := os.fork()):
        time.sleep(600)
    record("pid", pid)
    record("daemon", subprocess.Popen(["sleep", "600"], start_new_session=True).pid)
    time.sleep(600)
