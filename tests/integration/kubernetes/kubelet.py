"""In the place of kubelet, scheduler and DNS: runs the pods of a real API server as processes.  For a sandbox only."""

import base64
import http.client
import os
import re
import shlex
import socket
import struct
import subprocess
import sys
import threading
import time
from itertools import count
from pathlib import Path

NETWORK = "10.244.0"
#: Of the environment of the tests, as an image would have them.
IMAGE = {
    "PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin",
    **{name: os.environ[name] for name in ("MATCHENGINE_HASHICORP",) if name in os.environ},
}


def sh(script):
    subprocess.run(["sh", "-ec", script], check=True)


def get(host, port, path):
    """The status of an HTTP request; 0 without an answer."""
    connection = http.client.HTTPConnection(host, port, timeout=3)
    try:
        connection.request("GET", path)
        return connection.getresponse().status
    except OSError, http.client.HTTPException:
        return 0
    finally:
        connection.close()


class Pod:
    """The only container of a pod.  ``/run/exec/NAME`` runs a command as that container does."""

    def __init__(self, api, pod, number):
        self.api, self.spec = api, pod["spec"]
        self.name = pod["metadata"]["name"]
        (self.container,) = self.spec["containers"]
        self.link, self.ip = f"pod{number}", f"{NETWORK}.{number}"
        self.is_ready = False
        self.deleted = threading.Event()
        self.exit_codes = []
        self.variables = {}
        for variable in self.container["env"]:
            self.variables[variable["name"]] = self._value(variable)
        sh(f"""ip netns add {self.link}; ip link add {self.link} type veth peer name eth0 netns {self.link}
            ip link set {self.link} master pods up; ip -n {self.link} address add {self.ip}/24 dev eth0
            ip -n {self.link} link set eth0 up; ip -n {self.link} link set lo up""")
        self._write_entrance(self._make_root())

    def _secret(self, name):
        return {key: base64.b64decode(value) for key, value in self.api.ask(f"secrets/{name}")["data"].items()}

    def _expand(self, text):
        return re.sub(r"\$\((\w+)\)", lambda found: self.variables[found[1]], text)

    def _value(self, variable):
        match variable.get("valueFrom"):
            case {"fieldRef": {"fieldPath": "metadata.name"}}:
                return self.name
            case {"secretKeyRef": {"name": name, "key": key}}:
                return self._secret(name)[key].decode()
        return self._expand(variable["value"])

    def _make_root(self):
        root, group = Path("/run/roots", self.link), self.spec["securityContext"]["fsGroup"]
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        mounts = {root / each["mountPath"][1:]: volumes[each["name"]] for each in self.container["volumeMounts"]}
        for each in Path("/").iterdir():
            if each.is_dir() and each.name not in ("run", "sys") and root / each.name not in mounts:
                sh(f"mount --mkdir --rbind -o ro {shlex.join([str(each), str(root / each.name)])}")
        for place, volume in mounts.items():
            if claim := volume.get("persistentVolumeClaim"):
                disk = self.api.ask(f"persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
                sh(f"mkdir -p {disk}/lost+found; chgrp {group} {disk}; chmod 2775 {disk}; mount -m -B {disk} {place}")
                continue
            for name, data in self._files(volume).items():
                (place / name).parent.mkdir(parents=True, exist_ok=True)
                (place / name).write_bytes(data)
                (place / name).chmod((volume.get("secret") or volume["projected"])["defaultMode"])
                os.chown(place / name, 0, group)
        return root

    def _files(self, volume):
        if "secret" in volume:
            return self._secret(volume["secret"]["secretName"])
        sources = [source["secret"] for source in volume["projected"]["sources"]]
        return {item["path"]: self._secret(each["name"])[item["key"]] for each in sources for item in each["items"]}

    def _write_entrance(self, root):
        context = self.spec["securityContext"]
        # The checkout and its Python may be where only root can read.
        reading = "--inh-caps=+dac_read_search --ambient-caps=+dac_read_search"
        user = f"setpriv --reuid={context['runAsUser']} --regid={context['runAsGroup']} --clear-groups {reading}"
        variables = shlex.join(f"{name}={value}" for name, value in (IMAGE | self.variables).items())
        script = f'exec nsenter --net=/run/netns/{self.link} chroot {root} {user} env -i {variables} "$@"'
        Path("/run/exec", self.name).write_text(script)

    def probe(self, kind):
        request = self.container[kind]["httpGet"]
        (port,) = (each["containerPort"] for each in self.container["ports"] if each["name"] == request["port"])
        return get(self.ip, port, request["path"])

    def cut_off(self):
        """As a machine vanishes: no connection is closed."""
        sh(f"ip link set {self.link} nomaster")

    def run(self):
        """Until the pod is deleted, or its job is done."""
        command = [
            "sh",
            f"/run/exec/{self.name}",
            *map(self._expand, self.container["command"] + self.container["args"]),
        ]
        while not self.deleted.is_set():
            with Path(f"{self.name}.log").open("ab") as log:
                process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            self._report("Running", is_ready=False)
            while process.poll() is None and not self.deleted.is_set():
                is_ready = "readinessProbe" not in self.container or self.probe("readinessProbe") == 200
                if is_ready != self.is_ready:
                    self._report("Running", is_ready=is_ready)
                self.deleted.wait(5 if is_ready else 1)
            self.is_ready = False
            process.terminate()
            self.exit_codes.append(process.wait(self.spec["terminationGracePeriodSeconds"]))
            if process.returncode:
                self.deleted.wait(5)
            elif self.spec["restartPolicy"] != "Always":
                break
        self._report("Succeeded", is_ready=False)
        sh(f"ip link delete {self.link}")

    def _report(self, phase, *, is_ready):
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        conditions = [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]
        self.api.ask(f"pods/{self.name}/status", "PATCH", {"status": {"phase": phase, "conditions": conditions}})
        self.is_ready = is_ready


class Kubelet:
    """``pods`` are the running ones by name, ``started`` all so far.  Those named in ``pending`` find no machine."""

    def __init__(self, api):
        self.api = api
        self.pods, self.started, self.pending = {}, [], set()
        self._names = {}
        self._numbers = count(2)
        sh(f"""mount -t tmpfs none /run; mkdir /run/exec /run/upper /run/overlay
            mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/overlay none /etc
            rm -f /etc/resolv.conf; echo nameserver {NETWORK}.1 >/etc/resolv.conf
            ip link add pods address 02:00:00:00:00:01 type bridge
            ip address add {NETWORK}.1/24 dev pods; ip link set pods up""")
        for work in (self._keep_pods, self._serve_names):
            threading.Thread(target=work, daemon=True).start()

    def _keep_pods(self):
        while True:
            for pod in self.api.ask("pods")["items"]:
                name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
                if "deletionTimestamp" in pod["metadata"]:
                    if running := self.pods.get(name):
                        running.deleted.set()
                    else:
                        self.api.ask(f"pods/{name}", "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
                elif "nodeName" not in pod["spec"] and name not in self.pending and self._has_claims(pod):
                    self._start(pod)
            time.sleep(1)

    def _has_claims(self, pod):
        wanted = filter(None, (volume.get("persistentVolumeClaim") for volume in pod["spec"]["volumes"]))
        claims = (self.api.ask(f"persistentvolumeclaims/{each['claimName']}") for each in wanted)
        return all(claim and "deletionTimestamp" not in claim["metadata"] for claim in claims)

    def _start(self, found):
        metadata = {key: found["metadata"][key] for key in ("name", "uid")}
        if not self.api.ask("bindings", "POST", {"metadata": metadata, "target": {"name": "machine"}}):
            return
        pod = self.pods[metadata["name"]] = Pod(self.api, found, next(self._numbers))
        self.started.append(pod)
        host = f"{pod.name}.{pod.spec.get('subdomain')}.default.svc.cluster.local"
        if "subdomain" in pod.spec:
            service = self.api.ask(f"services/{pod.spec['subdomain']}")["spec"]
            assert (
                service["publishNotReadyAddresses"]
                and service["selector"].items() <= found["metadata"]["labels"].items()
            )
            self._names[host] = pod.ip

        def run():
            pod.run()
            self._names.pop(host, None)
            del self.pods[pod.name]

        threading.Thread(target=run, daemon=True).start()

    def _serve_names(self):
        """The A records of a headless service; a pod that does not run has no name."""
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind((f"{NETWORK}.1", 53))
        while True:
            query, client = server.recvfrom(1500)
            labels, at = [], 12
            while length := query[at]:
                labels.append(query[at + 1 : at + 1 + length].decode().lower())
                at += 1 + length
            ip, record = self._names.get(".".join(labels)), b""
            if ip and query[at + 1 : at + 3] == b"\0\1":
                record = struct.pack("!3HIH", 0xC00C, 1, 1, 5, 4) + socket.inet_aton(ip)
            head = struct.pack("!5H", 0x8580 if ip else 0x8583, 1, bool(record), 0, 0)
            server.sendto(query[:2] + head + query[12 : at + 5] + record, client)
