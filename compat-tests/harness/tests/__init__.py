"""Unit tests of the harness. They need no broker and no installed clients."""
