"""On Windows, presses Ctrl-C in the console of another process: press_ctrl_c.py PID.

It is a program of its own, because only a process that has left its console can join another.
"""

import ctypes
import signal
import sys

ALL_IN_THE_CONSOLE = 0

kernel32 = ctypes.WinDLL("kernel32", use_last_error=True)
kernel32.FreeConsole()
if not kernel32.AttachConsole(int(sys.argv[1])):
    raise ctypes.WinError(ctypes.get_last_error())
kernel32.SetConsoleCtrlHandler(None, True)  # this process ignores it
if not kernel32.GenerateConsoleCtrlEvent(signal.CTRL_C_EVENT, ALL_IN_THE_CONSOLE):
    raise ctypes.WinError(ctypes.get_last_error())
