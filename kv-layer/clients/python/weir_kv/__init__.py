"""Weir's tables, over gRPC."""

from .client import Client
from .error import WeirError
from .rows import Change, Key, Query, Row, Value
from .table import Table
from .transaction import Transaction
from .watch import Watch

__all__ = ["Change", "Client", "Key", "Query", "Row", "Table", "Transaction", "Value", "Watch", "WeirError"]
