"""Takes the place of ``systemctl`` on a machine of page_machines.py, where systemd does not run.

A unit's command gets its user, variables, directories, read-only file system and filter of system calls.  Nothing is
restarted, so a test notices every exit.  ``$UNITS`` has each unit's log, and its process id or its exit code.
"""

import ctypes
import errno
import os
import pwd
import shlex
import signal
import socket
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

UNITS = Path(os.environ["UNITS"])
ALLOW, REFUSE = 0x7FFF0000, 0x50000 | errno.EPERM


def settings_of(unit):
    """The values of each key, joined by line breaks."""
    template, at, instance = unit.partition("@")
    settings = defaultdict(str)
    for line in Path(f"/etc/systemd/system/{template}{at}.service").read_text().replace("%i", instance).splitlines():
        key, _, value = line.partition("=")
        settings[key] = f"{settings[key]}\n{value}".strip()
    return settings


def system_calls(names):
    calls = {name for name in names if not name.startswith("@")}
    if groups := set(names) - calls:
        lines = subprocess.check_output(["systemd-analyze", "syscall-filter", *groups], text=True).splitlines()
        calls |= system_calls([line.strip() for line in lines if line.startswith(" ") and "#" not in line])
    return calls


def confine(settings):
    """Restrict this process as the unit says."""
    allowed = set()
    for line in settings["SystemCallFilter"].splitlines():
        calls = system_calls(line.removeprefix("~").split())
        allowed = allowed - calls if line.startswith("~") else allowed | calls
    user = pwd.getpwnam(settings["User"])
    assert (settings["ProtectSystem"], settings["PrivateTmp"]) == ("strict", "yes")
    os.unshare(os.CLONE_NEWNS)
    state = f"/var/lib/{settings['StateDirectory']}"
    mounts = f"""
        install -d -m {settings["StateDirectoryMode"]} -o {user.pw_uid} -g {user.pw_gid} {state}
        mount --bind {state} {state}
        mount -t tmpfs none /tmp
        for directory in / /etc /opt /opt/matchengine /usr /var /run; do mount -o remount,bind,ro $directory; done"""
    subprocess.run(["sh", "-ec", mounts], check=True)
    os.chdir(settings["WorkingDirectory"] or "/")
    os.umask(int(settings["UMask"], 8))
    os.setgroups([])
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)
    seccomp = ctypes.CDLL("libseccomp.so.2")
    seccomp.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(seccomp.seccomp_init(REFUSE))
    for name in allowed:  # those of other processors are refused
        seccomp.seccomp_rule_add(rules, ALLOW, seccomp.seccomp_syscall_resolve_name(name.encode()), 0)
    assert seccomp.seccomp_load(rules) == 0


def supervise(unit, settings):
    """Run the unit's command to its end."""
    variables = {"PATH": os.defpath}
    if settings["Type"] == "notify":
        variables["NOTIFY_SOCKET"] = f"@{unit}"
    if settings["EnvironmentFile"]:
        variables |= dict(word.split("=", 1) for word in shlex.split(Path(settings["EnvironmentFile"]).read_text()))
    with (UNITS / f"{unit}.log").open("a") as log:
        os.dup2(log.fileno(), 1)
        os.dup2(log.fileno(), 2)
    if not (pid := os.fork()):
        if settings["User"]:
            confine(settings)
        os.execve("/bin/sh", ["sh", "-fc", f"exec {settings['ExecStart']}"], variables)
    (UNITS / f"{unit}.pid").write_text(str(pid))
    (UNITS / f"{unit}.exit").write_text(str(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])))


def start(unit):
    settings, ended = settings_of(unit), UNITS / f"{unit}.exit"
    ended.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices:
        notices.bind(f"\0{unit}")
        notices.settimeout(0.1)
        if not os.fork():
            supervise(unit, settings)
            notices.close()
            (UNITS / f"{unit}.pid").unlink()
            sys.exit()
        is_ready = settings["Type"] != "notify"
        while not is_ready:
            try:
                is_ready = b"READY=1" in notices.recv(4096)
            except TimeoutError:
                assert not ended.exists(), (UNITS / f"{unit}.log").read_text()


def stop(unit):
    if (running := UNITS / f"{unit}.pid").exists():
        os.kill(int(running.read_text()), signal.SIGTERM)
        while running.exists():
            time.sleep(0.05)
        assert (UNITS / f"{unit}.exit").read_text() == "0", (UNITS / f"{unit}.log").read_text()


def main(words):
    match words:
        case ["enable", *options, unit]:
            subprocess.run(["/bin/systemctl", "--root=/", "enable", unit], check=True)
            if options == ["--now"]:
                start(unit)
        case ["restart", *names]:
            for name in names:
                for unit in [path.stem for path in UNITS.glob(f"{name}.pid")] if "*" in name else [name]:
                    stop(unit)
                    start(unit)
        case _:
            assert words == ["daemon-reload"]


if __name__ == "__main__":
    main(sys.argv[1:])
