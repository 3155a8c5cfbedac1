"""Runs librdkafka's mock cluster with the topic `cdr`, and copies the topic's messages to a file.

Usage: kafka.py DIRECTORY. It writes the brokers' addresses to DIRECTORY/brokers, and a line with the key and value of
each message to DIRECTORY/messages.
"""

import sys
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

directory = Path(sys.argv[1])
cluster = Producer({"test.mock.num.brokers": 3})
# Asking for the topic creates it.
metadata = cluster.list_topics("cdr", timeout=10)
brokers = ",".join(f"{broker.host}:{broker.port}" for broker in metadata.brokers.values())
consumer = Consumer({"bootstrap.servers": brokers, "group.id": "tests", "check.crcs": True})
consumer.assign([TopicPartition("cdr", number, OFFSET_BEGINNING) for number in metadata.topics["cdr"].partitions])

with (directory / "messages").open("wb", buffering=0) as messages:
    (directory / "brokers").write_text(brokers + "\n")
    while True:
        message = consumer.poll(1)
        if message is not None and message.error() is None:
            messages.write(message.key() + b" " + message.value() + b"\n")
