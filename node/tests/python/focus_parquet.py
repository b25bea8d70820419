"""Writes the CSV file EXPORT as Parquet, in the types and compressions that the clouds use."""

import os

import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet

FORMS = {
    "snappy": (pa.timestamp("ms", "UTC"), pa.float64()),
    "gzip": (pa.timestamp("ns", "UTC"), pa.decimal128(38, 18)),
    "zstd": (pa.timestamp("us", "UTC"), pa.decimal128(38, 9)),
}

for compression, (time, number) in FORMS.items():
    types = {"ChargePeriodStart": time, "BilledCost": number, "PricingQuantity": number}
    table = pyarrow.csv.read_csv(os.environ["EXPORT"], convert_options=pyarrow.csv.ConvertOptions(column_types=types))
    table = table.append_column("Tags", pa.array([[("a", "b")]] * len(table), pa.map_(pa.string(), pa.string())))
    pyarrow.parquet.write_table(table, f"{os.environ['EXPORT']}.{compression}", compression=compression)
