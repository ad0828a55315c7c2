# Follows "Run a node as a service" of docs/operations.md, whose blocks are in variables.
# It runs in namespaces of its own for mounts and processes, so nothing of it stays on this machine.

((BASHPID == 1)) || { echo "this must be the first process of a sandbox" >&2; exit 1; }
mount -t tmpfs none /run
for directory in /etc /usr/local /var; do
    mkdir -p "/run/upper$directory" "/run/overlay$directory"
    mount -t overlay -o "lowerdir=$directory,upperdir=/run/upper$directory,workdir=/run/overlay$directory" none "$directory"
done
PATH="/usr/local/bin:/usr/sbin:$PATH"
# pip needs the network of this machine, and the nodes get another one.
ip netns add machines
ip -n machines link set lo up
for number in 1 2 3; do ip -n machines address add "10.0.0.$number/32" dev lo; done
network="nsenter --net=/run/netns/machines"

# systemd does not run here. The unit is enabled, and its command is started as its user.
systemctl() {
    test "$1 $2" = "enable --now"
    command systemctl --root=/ enable "$3"
    local unit=/etc/systemd/system/multi-user.target.wants/$3.service user start
    user=$(sed -n 's/^User=//p' "$unit")
    start=$(sed -n "s/%i/${3#*@}/; s/^ExecStart=//p" "$unit")
    install -d -m 700 -o "$user" "/var/lib/$(sed -n 's/^StateDirectory=//p' "$unit")"
    (cd / && exec $network setpriv --reuid "$user" --regid "$user" --clear-groups --reset-env $start) &
}
export -f systemctl
export network

eval "$install_service"
until $network matchengine cluster status; do kill -0 $!; sleep 0.2; done
kill $!
wait $!
rm -r /var/lib/matchengine

eval "$make_certificates"
number=0
for node in nodeA nodeB nodeC; do
    number=$((number + 1))
    unshare --mount bash -euc "
        mount -t tmpfs -o mode=755 none /etc/matchengine
        ${install_certificate//nodeB/$node}
        sed 's/nodeA/$node/; s/127.0.0.1/10.0.0.$number/; s/^# tls/tls/' ops/node.toml >/etc/matchengine/$node.toml
        test $node != nodeA || echo 'bootstrap = true' >>/etc/matchengine/$node.toml
        systemctl enable --now matchengine@$node"
    for _ in {1..600}; do $network bash -c ": </dev/tcp/10.0.0.$number/50051" 2>/dev/null && break || sleep 0.2; done
done
$network bash -euc "$add_members"
