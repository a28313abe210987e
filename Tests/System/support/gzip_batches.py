"""Compressed batches, which the broker must expand for a topic with another codec."""
import struct

from cost_fixtures import array, data, text
from kafka.record.default_records import DefaultRecordBatchBuilder


def gzip_batch(values, first_headers):
    builder = DefaultRecordBatchBuilder(2, DefaultRecordBatchBuilder.CODEC_GZIP, False, -1, -1, -1, 1 << 30)
    for offset, value in enumerate(values):
        builder.append(offset, None, None, value, [] if offset else first_headers)
    return bytes(builder.build())


def gzip_request(topic, values, acks=1, timeout_ms=3_600_000, headers=()):
    """Returns the body of a Produce request, version 3, for partition 0."""
    return struct.pack(">hhi", -1, acks, timeout_ms) + array(text(topic) + array(bytes(4) + data(gzip_batch(values, headers))))
