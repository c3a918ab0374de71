"""Topics as Iceberg tables: what Weir writes is judged by the readers of others."""
