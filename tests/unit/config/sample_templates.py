"""The sample templates, and a summary of what one declares."""

import json
from pathlib import Path

TEMPLATES = Path(__file__).with_name("templates")


def summarize(loaded):
    """What is declared, in no order."""

    def parse(attributes):
        return {
            name: json.loads(text) if name.endswith("Policy") else text for name, text in attributes.items() if text
        }

    queues = {
        one.name: (parse(one.attributes), one.tags, one.dead_letter, one.receive_count_max) for one in loaded.queues
    }
    return queues, {one.name: (parse(one.attributes), {s.label: s for s in one.subscriptions}) for one in loaded.topics}
