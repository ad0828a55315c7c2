#!/usr/bin/env bash
# Installs what tests and benchmarks need beyond make venv.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

usage() {
    cat <<'END'
usage: tests/install.sh NAME...        for example: tests/install.sh clients freqtrade

  system         Debian's compiler, Maven, PostgreSQL, Chromium and network tools; needs root.  It also checks
                 that Go 1.27, Java 25 and Node.js 26 are there, because Debian's are too old
  clients        ccxt, python-binance, Binance's SDKs, Playwright, databento-dbn and the notebook's packages, into .venv
  go, java       the Go programs and the Java libraries (QuickFIX/J, Kafka) that tests start
  nginx, prometheus, etcd
                 Debian's programs, unpacked and not started; etcd is for make bench
  kubernetes, compose
                 Helm with a control plane, and Docker Compose, from conda-forge; needs micromamba
  newest-python  the environment of make test-newest
  bot-pythons    Python 3.9 and 3.15 with the libraries that bots use, from conda-forge; needs micromamba
  freqtrade, nautilus, hummingbot, hftbacktest
                 a trading program in an environment of its own; the last two need micromamba for Python 3.12
  node-binance, xchange
                 Binance clients for JavaScript and for Java
  grpc-js        gRPC for Node, with which examples call the exchange and the bank
  wine, qemu     a Python for Windows that Wine runs, and one for Linux on ARM that qemu runs, each with a compiler and
                 the package's dependencies; they need root and micromamba
  guest          qemu, and a Debian with systemd that it boots for the test of power cuts; needs root and x86-64
  exchange-core  the Java engine for make bench
  dnsmasq        Debian's name server, without its service, for the exchange on distant hosts; needs root
  valgrind       Debian's package, for the counts of make bench; needs root

All but the first two and the last two go into build/. Several names are installed side by side, so install system first.
END
}

python_version=$(<.python-version)
pip=(.venv/bin/python -m pip --quiet --disable-pip-version-check)

# The package lists of a fresh machine are empty, and those of an old one are out of date.
apt_get() {
    export DEBIAN_FRONTEND=noninteractive
    local command=(apt-get -y -qq --no-install-recommends -o APT::Sandbox::User=root -o DPkg::Lock::Timeout=600 "$@")
    "${command[@]}" >/dev/null || { apt-get update -qq && "${command[@]}" >/dev/null; }
}

# Takes a program's name, its oldest version, and a command that prints the version that is here.
require() {
    local found
    found=$("${@:3}" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | sed -n 1p) || true
    if ! printf '%s\n' "$2" "$found" | sort --check=quiet --version-sort; then
        echo "tests/install.sh: the tests need $1 $2 or newer, and found ${found:-none}" >&2
        exit 1
    fi
}

install_system() {
    require Go 1.27 go env GOVERSION
    require Java 25 javac --version
    require Node.js 26 node --version
    local pair packages=()
    for pair in gcc:gcc g++:g++ git:git make:make curl:curl ip:iproute2 nft:nftables systemd-analyze:systemd \
        mvn:maven chromium:chromium; do
        command -v "${pair%:*}" >/dev/null || packages+=("${pair#*:}")
    done
    if ! command -v initdb >/dev/null && ! compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null; then
        # The tests start servers of their own, so the package need not create one.
        apt_get install postgresql-common
        echo "create_main_cluster = false" >>/etc/postgresql-common/createcluster.conf
        packages+=(postgresql)
    fi
    ((${#packages[@]} == 0)) || apt_get install "${packages[@]}"
}

# Installing these packages would start their servers.
unpack() {
    local directory=build/$1 file
    shift
    [[ ! -d $directory/usr ]] || return 0
    mkdir -p "$directory"
    (cd "$directory" && apt_get download "$@")
    for file in "$directory"/*.deb; do
        dpkg -x "$file" "$directory"
        rm "$file"
    done
}

# Two at once would compete for micromamba's cache.
from_conda_forge() {
    mkdir -p build
    {
        flock 9
        [[ -d build/$1/bin ]] || micromamba create -y -q -p "$PWD/build/$1" -c conda-forge "${@:2}"
    } 9<build
}

# The oldest and the newest Python that a bot may have.  The constraints are too new for the oldest.
install_bot_pythons() {
    local version
    for version in 3.9 3.15; do
        from_conda_forge "bots/python$version" "python=$version"
        .venv/bin/uv pip install --quiet --python "build/bots/python$version/bin/python" \
            aiohttp httpx requests time-machine websocket-client websockets
    done
}

# Takes the directory in build/, the platform as conda and as uv name it, and the place of packages in that Python.
# pip would choose the dependencies for this system, even if it is told another platform.
install_foreign_python() {
    local directory=$PWD/build/$1/python
    mkdir -p "build/$1"
    [[ -d $directory ]] || CONDA_OVERRIDE_GLIBC=2.36 flock build \
        micromamba create -y -q -p "$directory" --platform "$2" -c conda-forge "python=$python_version"
    "${pip[@]}" install --upgrade --target "build/$1/uv" uv
    "build/$1/uv/bin/uv" pip install --quiet --python .venv/bin/python --python-platform "$3" \
        --python-version "$python_version" --target "$directory/$4" -c constraints.txt -r pyproject.toml pytest "${@:5}"
}

install_wine() {
    local directory=$PWD/build/wine
    { command -v wine && command -v x86_64-w64-mingw32-gcc; } >/dev/null \
        || apt_get install wine wine64 gcc-mingw-w64-x86-64-win32
    install_foreign_python wine win-64 x86_64-pc-windows-msvc Lib/site-packages \
        ccxt time-machine websocket-client --extra web --extra data --extra kafka --extra postgres
    tests/platforms/wine.sh winecfg -v win10 &>/dev/null

    # Python asks WMI for the version of Windows if it has this module, and Wine 8 crashes at the question.
    rm -f "$directory/python/DLLs/_wmi.pyd"
    {
        # Wine 8 also crashes in CopyFile2. Without that function, shutil copies a file itself.
        echo "import _winapi; vars(_winapi).pop('CopyFile2', None)"
        # It refuses these options of a socket, which websocket-client sets if Python has their names.
        printf "import _socket; vars(_socket).pop('%s', None)\n" TCP_KEEPIDLE TCP_KEEPINTVL TCP_KEEPCNT
    } >"$directory/python/Lib/site-packages/wine.pth"
    x86_64-w64-mingw32-gcc -shared tests/platforms/process_prng.c -lbcrypt \
        -o "$directory/prefix/drive_c/windows/system32/bcryptprimitives.dll"
}

install_qemu() {
    { command -v qemu-aarch64 && command -v aarch64-linux-gnu-gcc; } >/dev/null \
        || apt_get install qemu-user gcc-aarch64-linux-gnu libc6-dev-arm64-cross
    install_foreign_python qemu linux-aarch64 aarch64-manylinux_2_28 "lib/python$python_version/site-packages"
}

# The guest has this machine's release of Debian, so that it can run a virtual environment that is built here.
install_guest() {
    local directory=build/guest release mirror kernel
    { command -v qemu-system-x86_64 && command -v debootstrap && command -v mkfs.ext4; } >/dev/null \
        || apt_get install qemu-system-x86 debootstrap e2fsprogs
    [[ ! -f $directory/vmlinuz ]] || return 0
    rm -rf --one-file-system "$directory"
    apt_get update

    # The cloud kernel has NVMe and ext4 built in, so it boots without an initramfs.
    kernel=$(apt-cache depends linux-image-cloud-amd64 | awk '$1 == "Depends:" {print $2}')
    unpack guest/kernel "$kernel"

    release=$(. /etc/os-release && echo "$VERSION_CODENAME")
    mirror=$(apt-get indextargets --format '$(REPO_URI)' "Label: Debian" "Codename: $release" | sed -n 1p)
    unshare --mount debootstrap --variant=minbase --include=systemd-sysv,nftables,kmod \
        "$release" "$directory/root" "${mirror:?apt has no source for Debian $release}" | sed '/^I: /d'
    chroot "$directory/root" apt-get clean

    mv "$directory/kernel/lib/modules" "$directory/root/lib/"
    chroot "$directory/root" depmod "${kernel#linux-image-}"
    mv "$directory"/kernel/boot/vmlinuz-* "$directory/vmlinuz"
    rm -r "$directory/kernel"
}

# The requirements of the trading programs conflict. Where hummingbot has no wheel it is compiled, which is several
# times faster without optimization.
install_bot() {
    local directory=build/bots/$1 requirements=tests/bots/$1.txt
    [[ ! $directory/.installed -nt $requirements ]] || return 0
    "$2" -m venv --clear --without-pip "$directory"
    CFLAGS=-O0 CXXFLAGS=-O0 "${pip[@]}" --python "$directory/bin/python" install --no-compile -r "$requirements"
    touch "$directory/.installed"
}

install() {
    case $1 in
        system) install_system ;;
        clients)
            "${pip[@]}" install -c constraints.txt --no-compile --group web-clients --group notebook --group databento
            ;;
        go)
            GOGC=400 .venv/bin/python tests/support/go_programs.py >/dev/null
            go -C examples/go_fills mod download
            ;;
        java) .venv/bin/python tests/support/java_libraries.py tests/interop/quickfixj tests/export/kafka ;;
        nginx) unpack nginx nginx libnginx-mod-stream ;;
        prometheus) unpack prometheus prometheus ;;
        etcd)
            unpack etcd etcd-server
            go build -C engines/hashicorp -o "$PWD/build/etcd/writers" "$PWD/benchmarks/writers.go"
            ;;
        kubernetes)
            from_conda_forge kubernetes kubernetes-helm=4.2 kubernetes-server=1.34 kubernetes-client=1.34 etcd
            ;;
        compose) from_conda_forge compose docker-compose ;;
        freqtrade | nautilus) install_bot "$1" .venv/bin/python ;;
        newest-python) make --silent venv-newest ;;
        bot-pythons) install_bot_pythons ;;
        hummingbot | hftbacktest)
            from_conda_forge pythons/3.12 python=3.12
            install_bot "$1" build/pythons/3.12/bin/python
            ;;
        node-binance)
            npm install --silent --ignore-scripts --no-package-lock --no-audit --no-fund --prefix build/node-binance \
                binance@3.6.5
            ;;
        grpc-js)
            npm install --silent --ignore-scripts --no-package-lock --no-audit --no-fund --prefix build/grpc-js \
                @grpc/grpc-js@1.14.7 @grpc/proto-loader@0.8.1
            ;;
        xchange) .venv/bin/python tests/support/java_libraries.py tests/bots/xchange ;;
        wine) install_wine ;;
        qemu) install_qemu ;;
        guest) install_guest ;;
        dnsmasq) command -v dnsmasq >/dev/null || apt_get install dnsmasq-base ;;
        valgrind) command -v valgrind >/dev/null || apt_get install valgrind ;;
        exchange-core)
            rm -rf build/exchange-core
            mvn -q -B -f benchmarks/exchange_core org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies \
                -DoutputDirectory="$PWD/build/exchange-core"
            ;;
        *)
            echo "tests/install.sh: there is nothing named '$1'; --help lists the names" >&2
            exit 2
            ;;
    esac
    echo "tests/install.sh: $1 is installed"
}

case ${1:---help} in -h | --help) usage && exit ;; esac
[[ $* == system ]] || make --silent .venv/.installed
started=()
for name; do
    install "$name" &
    started+=($!)
done
status=0
for process in "${started[@]}"; do
    wait "$process" || status=$?
done
exit "$status"
