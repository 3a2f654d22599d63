"""Reads processes and nftables tables from the kernel, without asking Shoal."""

import os
import re
import socket
import struct
from typing import NamedTuple

NETLINK_NETFILTER = 12
NFT_GET_TABLE = 10 << 8 | 1
NFT_NEW_TABLE = 10 << 8
REQUEST_DUMP = 0x301
NETLINK_DONE = 3


def read(pid: int, name: str) -> str:
    """A file of a process, or an empty string if the process has exited."""
    try:
        file = os.open(f"/proc/{pid}/{name}", os.O_RDONLY)
        try:
            return os.read(file, 32768).decode(errors="replace")
        finally:
            os.close(file)
    except OSError:
        return ""


class Process(NamedTuple):
    pid: int
    state: str
    parent: int
    session: int

    def arguments(self) -> list[str]:
        return read(self.pid, "cmdline").split("\0")[:-1]

    def subcommand(self) -> str:
        return "".join(self.arguments()[1:2])

    def environment(self) -> dict[str, str]:
        pairs = (entry.partition("=") for entry in read(self.pid, "environ").split("\0"))
        return {name: value for name, _, value in pairs}

    def __str__(self) -> str:
        return f"process {self.pid} ({' '.join(self.arguments())[:200] or 'zombie'})"


def processes() -> list[Process]:
    found = []
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        if fields := read(pid, "stat").rpartition(") ")[2].split(maxsplit=4):
            found.append(Process(pid, fields[0], int(fields[1]), int(fields[3])))
    return found


def chaos_tables() -> list[str]:
    """The keys of the faults that have an nftables table. Running `nft` five times a second would cost too much."""
    keys: list[str] = []
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) as link:
        link.send(struct.pack("=IHHII4x", 20, NFT_GET_TABLE, REQUEST_DUMP, 0, 0))
        while True:
            messages = link.recv(65536)
            while messages:
                length, kind = struct.unpack_from("=IH", messages)
                if kind == NETLINK_DONE:
                    return keys
                if kind != NFT_NEW_TABLE:
                    raise OSError("cannot list the nftables tables")
                keys += [key.decode() for key in re.findall(rb"shoal_chaos_(\w+)", messages[:length])]
                messages = messages[(length + 3) & ~3 :]
