"""Checks the quality figures of CDRs. The suite's network loses no packet, so no figure may report a loss."""

import json

from checks import require

from cluster import Row

MIN_MOS = 4.0


def check_quality(row: Row) -> None:
    figures = ("mos", "loss_percent", "silent_ms", "audio_fault", "audio_diagnosis", "audio_legs")
    summary = f"the CDR of call {row['id']} reports " + ", ".join(
        f"{name} {row[name]}" for name in figures if row[name]
    )
    require(float(row["loss_percent"] or 0) == 0, summary)
    require(int(row["silent_ms"] or 0) == 0, summary)
    for leg in json.loads(row["audio_legs"] or "{}").values():
        require(not leg.get("downstream_loss_percent"), summary)
    require(not row["audio_fault"], summary)
    require(float(row["mos"] or 0) >= MIN_MOS, summary)
