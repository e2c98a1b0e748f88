"""The Delta Lake client of applications.py. It is a process of its own, because the library reads its settings from the environment.

Usage: delta_table.py URL create FILES_KEPT_S LOG_KEPT_S | append FIRST COUNT | maintain | read
"""

import json
import sys

from arro3.core import Array, DataType, Table
from deltalake import DeltaTable, Field, QueryBuilder, Schema, write_deltalake


def create(url, files_kept_s, log_kept_s):
    retentions = {
        "delta.deletedFileRetentionDuration": f"interval {files_kept_s} seconds",
        "delta.logRetentionDuration": f"interval {log_kept_s} seconds",
    }
    DeltaTable.create(url, Schema([Field("number", "long")]), configuration=retentions)


def append(url, first, count):
    table = DeltaTable(url)
    for number in range(first, first + count):
        write_deltalake(table, Table.from_pydict({"number": Array([number], DataType.int64())}), mode="append")


def maintain(url):
    table = DeltaTable(url)
    table.optimize.compact()
    table.vacuum(dry_run=False)
    table.create_checkpoint()
    table.cleanup_metadata()


def read(url):
    query = QueryBuilder().register("readings", DeltaTable(url)).execute("select number from readings order by number")
    print(json.dumps(query.read_all()["number"].to_pylist()))


if __name__ == "__main__":
    url, action, *numbers = sys.argv[1:]
    {"create": create, "append": append, "maintain": maintain, "read": read}[action](url, *map(int, numbers))
