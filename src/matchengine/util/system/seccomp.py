"""Has Linux ask this process before another one connects or sends, as ``man seccomp_unotify`` describes.

Rules of this file.  A filter is inherited by all descendants, and cannot be removed.  When nobody listens any more, the
filtered calls fail.  Any system can import this module.
"""

import ctypes
import errno
import os
import platform
import selectors
import socket
import struct
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from matchengine.util.system.libc import call_libc, forgo_new_privileges


class SocketCall(NamedTuple):
    """A call's address, unless it names none, and the first bytes that it sends."""

    #: An IP address with a port, the real path of a Unix socket, or the name of an abstract one after "@".
    address: tuple[str, int] | str | None
    data: bytes
    #: Such a call sends nothing.
    connects_datagrams: bool = False


class _Processor(NamedTuple):
    """Its value of ``AUDIT_ARCH``, and its numbers of system calls."""

    architecture: int
    seccomp: int
    connect: int
    sendto: int
    sendmsg: int
    sendmmsg: int


_PROCESSORS: Final = {
    "x86_64": _Processor(0xC000003E, seccomp=317, connect=42, sendto=44, sendmsg=46, sendmmsg=307),
    "aarch64": _Processor(0xC00000B7, seccomp=277, connect=203, sendto=206, sendmsg=211, sendmmsg=269),
}
_IO_URING_SETUP: Final = 425
_FIRST_X32_CALL: Final = 0x40000000

# From linux/seccomp.h.
_SET_MODE_FILTER: Final = 1
_FLAG_SPEC_ALLOW: Final = 4
_FLAG_NEW_LISTENER: Final = 8
_FLAG_CONTINUE: Final = 1
_RET_KILL_PROCESS: Final = 0x80000000
_RET_ERRNO: Final = 0x00050000
_RET_USER_NOTIF: Final = 0x7FC00000
_RET_ALLOW: Final = 0x7FFF0000
_NOTIF_RECV: Final = 0xC0502100
_NOTIF_SEND: Final = 0xC0182101
_NUMBER_OFFSET: Final = 0
_ARCHITECTURE_OFFSET: Final = 4
#: Its id, the thread, the number of the call, and six arguments.
_NOTIFICATION: Final = struct.Struct("=QI4xi12x6Q")
#: The id, a negative error number, and flags.
_RESPONSE: Final = struct.Struct("=Q8xiI")

# From linux/filter.h.
_LOAD: Final = 0x20
_JUMP_IF_EQUAL: Final = 0x15
_JUMP_IF_AT_LEAST: Final = 0x35
_RETURN: Final = 0x06
#: The operation, the instructions to skip if it is true and if it is false, and its operand.
_INSTRUCTION: Final = struct.Struct("=HBBI")

#: The beginning of ``struct msghdr``: the address with its size, and the buffers with their count.
_MESSAGE: Final = struct.Struct("=QI4xQQ")
_MMSGHDR_BYTES: Final = 64
#: Linux sends no more messages in one call.
_MAX_MESSAGES: Final = 1024
_IOVEC: Final = struct.Struct("=QQ")
_MAX_READ_BYTES: Final = 4096
_AF_UNIX: Final = 1
#: Where ``struct sockaddr`` has the IP address.
_IP_BYTES: Final[dict[int, slice]] = {socket.AF_INET: slice(4, 8), socket.AF_INET6: slice(8, 24)}


class SocketFilter:
    """Filters the thread that creates it, and the processes that this thread starts.  OSError says why it cannot."""

    def __init__(self) -> None:
        is_known = platform.system() == "Linux" and platform.machine() in _PROCESSORS and sys.maxsize > 2**32
        if not is_known:
            raise OSError(errno.ENOSYS, "it needs Linux on x86-64 or ARM64")
        self._processor = _PROCESSORS[platform.machine()]
        code = _program(self._processor)
        buffer = ctypes.create_string_buffer(code)
        program = struct.pack("HP", len(code) // _INSTRUCTION.size, ctypes.addressof(buffer))
        # Without SPEC_ALLOW, kernels before 5.16 slow a filtered process down to protect it from Spectre.
        flags = _FLAG_NEW_LISTENER | _FLAG_SPEC_ALLOW
        try:
            forgo_new_privileges()
            self._listener = call_libc("syscall", self._processor.seccomp, _SET_MODE_FILTER, flags, program)
        except OSError as error:
            raise OSError(error.errno, f"the kernel refuses a seccomp filter: {error.strerror}") from error

    def serve(self, may_pass: Callable[[SocketCall | None], bool], stop: socket.socket) -> None:
        """Decide all calls until ``stop`` is readable, in a thread without the filter.  Afterwards they all fail.

        ``may_pass`` gets None for a call whose process may not be read.  A refused call fails with EACCES.
        """
        try:
            with selectors.DefaultSelector() as selector:
                selector.register(self._listener, selectors.EVENT_READ)
                selector.register(stop, selectors.EVENT_READ)
                while all(key.fileobj is not stop for key, _ in selector.select()):
                    try:
                        self._decide_next(may_pass)
                    except FileNotFoundError, InterruptedError:
                        continue  # a signal has ended the call, or our wait for it
        finally:
            os.close(self._listener)

    def _decide_next(self, may_pass: Callable[[SocketCall | None], bool]) -> None:
        notification = ctypes.create_string_buffer(_NOTIFICATION.size)
        call_libc("ioctl", self._listener, _NOTIF_RECV, notification)
        identity, thread, number, *arguments = _NOTIFICATION.unpack(notification.raw)
        try:
            passes = all(map(may_pass, self._calls_in(thread, number, arguments)))
        except PermissionError:
            passes = may_pass(None)
        except OSError, ValueError, struct.error:
            passes = False  # the process has ended, or its arguments are invalid
        response = _RESPONSE.pack(identity, 0, _FLAG_CONTINUE) if passes else _RESPONSE.pack(identity, -errno.EACCES, 0)
        call_libc("ioctl", self._listener, _NOTIF_SEND, response)

    def _calls_in(self, thread: int, number: int, arguments: list[int]) -> list[SocketCall]:
        descriptor, pointer, size, _flags, address_pointer, address_size = arguments
        if number == self._processor.connect:
            return [SocketCall(self._address_at(thread, pointer, size), b"", _is_udp(thread, descriptor))]
        if number == self._processor.sendto:
            address = self._address_at(thread, address_pointer, address_size)
            return [SocketCall(address, self._read(thread, pointer, size))]
        count = min(size, _MAX_MESSAGES) if number == self._processor.sendmmsg else 1
        return [self._message_at(thread, pointer + index * _MMSGHDR_BYTES) for index in range(count)]

    def _message_at(self, thread: int, pointer: int) -> SocketCall:
        address_pointer, address_size, buffers, count = _MESSAGE.unpack(self._read(thread, pointer, _MESSAGE.size))
        data = b""
        for start, size in _IOVEC.iter_unpack(self._read(thread, buffers, count * _IOVEC.size)):
            data += self._read(thread, start, min(size, _MAX_READ_BYTES - len(data)))
        return SocketCall(self._address_at(thread, address_pointer, address_size), data)

    def _address_at(self, thread: int, pointer: int, size: int) -> tuple[str, int] | str | None:
        sockaddr = self._read(thread, pointer, size)
        family = int.from_bytes(sockaddr[:2], sys.byteorder)
        if family == _AF_UNIX:
            return _unix_address(thread, os.fsdecode(sockaddr[2:]))
        return _ip_address(family, sockaddr) if family in _IP_BYTES else None

    def _read(self, thread: int, pointer: int, size: int) -> bytes:
        """The beginning of a buffer in another process."""
        size = min(size, _MAX_READ_BYTES)
        if not pointer or not size:
            return b""
        buffer = ctypes.create_string_buffer(size)
        ours = _IOVEC.pack(ctypes.addressof(buffer), size)
        theirs = _IOVEC.pack(pointer, size)
        count = call_libc("process_vm_readv", thread, ours, 1, theirs, 1, 0)
        return buffer.raw[:count]


def _program(processor: _Processor) -> bytes:
    def return_if(comparison: int, number: int, result: int) -> list[tuple[int, int, int, int]]:
        return [(comparison, 0, 1, number), (_RETURN, 0, 0, result)]

    instructions = [
        # A program for another architecture numbers its calls differently, so it cannot be filtered.
        (_LOAD, 0, 0, _ARCHITECTURE_OFFSET),
        (_JUMP_IF_EQUAL, 1, 0, processor.architecture),
        (_RETURN, 0, 0, _RET_KILL_PROCESS),
        (_LOAD, 0, 0, _NUMBER_OFFSET),
        *return_if(_JUMP_IF_AT_LEAST, _FIRST_X32_CALL, _RET_ERRNO | errno.ENOSYS),
        # io_uring connects without a system call.  Libraries do without it, as they must in a container.
        *return_if(_JUMP_IF_EQUAL, _IO_URING_SETUP, _RET_ERRNO | errno.ENOSYS),
    ]
    for number in (processor.connect, processor.sendto, processor.sendmsg, processor.sendmmsg):
        instructions += return_if(_JUMP_IF_EQUAL, number, _RET_USER_NOTIF)
    instructions.append((_RETURN, 0, 0, _RET_ALLOW))
    return b"".join(_INSTRUCTION.pack(*each) for each in instructions)


def _is_udp(thread: int, descriptor: int) -> bool:
    protocol = ctypes.create_string_buffer(32)
    path = f"/proc/{thread}/fd/{descriptor}".encode()
    call_libc("getxattr", path, b"system.sockprotoname", protocol, len(protocol))
    return protocol.value.startswith(b"UDP")


def _unix_address(thread: int, name: str) -> str:
    if name.startswith("\0"):
        return name.replace("\0", "@")  # as /proc/net/unix writes it
    return os.path.realpath(Path(f"/proc/{thread}/cwd", name.partition("\0")[0]))


def _ip_address(family: int, sockaddr: bytes) -> tuple[str, int]:
    host = socket.inet_ntop(family, sockaddr[_IP_BYTES[family]])
    is_mapped_ipv4 = host.startswith("::ffff:") and "." in host
    return host.removeprefix("::ffff:") if is_mapped_ipv4 else host, int.from_bytes(sockaddr[2:4], "big")
