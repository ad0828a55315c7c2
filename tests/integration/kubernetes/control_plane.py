"""etcd, kube-apiserver and kube-controller-manager on loopback."""

import json
import os
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from matchengine.cluster.processes import free_addresses
from waiting import until

ROOT = Path(__file__).resolve().parents[3]
PROGRAMS = ("helm", "kubectl", "kube-apiserver", "kube-controller-manager", "etcd")
PATH = f"{ROOT / 'build/kubernetes/bin'}:{os.environ['PATH']}"
CONTROLLERS = "statefulset,deployment,replicaset,job,serviceaccount,garbagecollector,pvc-protection,disruption"


class ControlPlane(ExitStack):
    """Its processes end with the ``with`` block; ``environment`` leads helm and kubectl to it, and to nothing else."""

    def __init__(self, directory):
        super().__init__()
        self.directory = directory
        self.environment = {"PATH": PATH, "HOME": str(directory), "KUBECONFIG": str(directory / "kubeconfig")}
        self._token = secrets.token_hex()
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        self._opener = urllib.request.build_opener(*handlers)

    def start(self):
        store, peers, self._address = free_addresses(3)
        self._write_files()
        self._run(
            f"etcd --unsafe-no-fsync --listen-client-urls=http://{store} --advertise-client-urls=http://{store} "
            f"--listen-peer-urls=http://{peers}"
        )
        self._run(
            f"kube-apiserver --etcd-servers=http://{store} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 "
            f"--secure-port={self._address.partition(':')[2]} --cert-dir=. --token-auth-file=tokens "
            "--endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24 --service-account-issuer=test "
            "--service-account-key-file=signing.key --service-account-signing-key-file=signing.key"
        )
        until(self._restrict_pods, "kube-apiserver answers")

    def start_controllers(self):
        options = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0"
        self._run(f"kube-controller-manager {options} --controllers={CONTROLLERS}")

    def ask(self, path, method="GET", body=None):
        """The answer about a core resource of the namespace; None if it is gone, or has changed meanwhile."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = urllib.request.Request(
            f"https://{self._address}/api/v1/namespaces/default/{path}".rstrip("/"),
            body and json.dumps(body).encode(),
            {"Authorization": f"Bearer {self._token}", "Content-Type": kind},
            method=method,
        )
        try:
            with self._opener.open(request, timeout=60) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            with error:
                if error.code not in (404, 409):
                    raise OSError(error.read().decode()) from None
        return None

    def _restrict_pods(self):
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        try:
            return self.ask("services/kubernetes") and self.ask("", "PATCH", {"metadata": {"labels": labels}})
        except OSError:
            return None

    def _write_files(self):
        form = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
        (self.directory / "signing.key").write_bytes(ec.generate_private_key(ec.SECP256R1()).private_bytes(*form))
        (self.directory / "tokens").write_text(f"{self._token},test,1,system:masters\n")
        cluster = {"server": f"https://{self._address}", "insecure-skip-tls-verify": True}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (self.directory / "kubeconfig").write_text(json.dumps(config))

    def _run(self, command):
        words = command.split()
        with (self.directory / f"{words[0]}.txt").open("ab") as log:
            process = subprocess.Popen(words, cwd=self.directory, env=self.environment, stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)
