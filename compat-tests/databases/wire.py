"""A way to a server that breaks when it is told to."""

import socket
import threading
from contextlib import suppress


class Wire:
    """Passes bytes between its own port and another of the loopback address."""

    def __init__(self, port: int) -> None:
        self._target = port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = int(self._listener.getsockname()[1])
        # While it is set, the next commit reaches the server and its answer nobody.
        self.loses_a_commit = False
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            client, _ = self._listener.accept()
            server, committing = socket.create_connection(("127.0.0.1", self._target)), threading.Event()
            for ends in ((client, server, True), (server, client, False)):
                ends[1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self._pass, args=(*ends, committing), daemon=True).start()

    def _pass(self, source: socket.socket, sink: socket.socket, asks: bool, committing: threading.Event) -> None:
        with suppress(OSError):
            while piece := source.recv(1 << 16):
                if asks and self.loses_a_commit and b"COMMIT" in piece:
                    committing.set()
                elif not asks and committing.is_set():
                    self.loses_a_commit = False
                    break
                sink.sendall(piece)
        for end in (source, sink):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
