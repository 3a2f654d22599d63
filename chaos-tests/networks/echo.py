"""The program of every task. On TCP it sends the name in its argument, then echoes. On UDP it does both at once."""

import contextlib
import socket
import sys
import threading

PORT = 7000


def converse(connection: socket.socket, name: bytes) -> None:
    with connection, contextlib.suppress(OSError):
        connection.sendall(name)
        while data := connection.recv(65536):
            connection.sendall(data)


def answer(udp: socket.socket, name: bytes) -> None:
    while True:
        data, client = udp.recvfrom(65536)
        udp.sendto(name + data, client)


def serve(name: bytes) -> None:
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind(("", PORT))
    threading.Thread(target=answer, args=(udp, name), daemon=True).start()
    listener = socket.create_server(("", PORT))
    while True:
        threading.Thread(target=converse, args=(listener.accept()[0], name), daemon=True).start()


if __name__ == "__main__":
    serve(sys.argv[1].encode())
