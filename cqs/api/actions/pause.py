"""Serves PauseQueue and ResumeQueue, which stop and restart a queue's deliveries."""

from __future__ import annotations

from cqs.api.context import Context
from cqs.service import pause
from cqs.shapes.pause import PauseQueueRequest, PauseQueueResult, ResumeQueueRequest, ResumeQueueResult


async def pause_queue(context: Context, request: PauseQueueRequest) -> PauseQueueResult:
    queue = await pause.pause(context.engine, await context.queue(request.queue_url), request.seconds)
    return PauseQueueResult(
        message_retention_period=queue.settings.retention_ms // 1_000, paused_until=queue.resumes_ms
    )


async def resume_queue(context: Context, request: ResumeQueueRequest) -> ResumeQueueResult:
    return ResumeQueueResult(was_paused=await pause.resume(context.engine, await context.queue(request.queue_url)))
