"""One module for each generated page. Its `page()` returns Markdown that depends only on the code, never on the machine."""
