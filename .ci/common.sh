# shellcheck shell=bash
# Shared by .ci/run and .ci/full: package installation, timed stages and the closing summary.

export CI=true
export PATH=$PATH:/usr/sbin:/sbin

if [ "$(id -u)" != 0 ]; then
  echo "$0: must run as root, to install packages and create network namespaces" >&2
  exit 2
fi

# shellcheck source=test/versions/node.sh
. test/versions/node.sh

# The stages run on the newest release of the Node.js line that the image ships.
shipped_node=$(sed -n 's/^FROM node:\([0-9]*\)-.*/\1/p' docker/Dockerfile)
node_prefix=/opt/gossipd-node-$shipped_node

# The long tests in these directories simulate whole clusters. They are the `simulation` stage of
# .ci/full, and the gate leaves them out.
# shellcheck disable=SC2034 # used by .ci/run and .ci/full
simulation_dirs=(test/unit/{sim,serf,rotation/cluster}/)

reports=$(mktemp -d)
stage_results=()
failed_stages=0

# apt_install PACKAGE...: installs the Debian packages that are missing.
apt_install() (
  local package missing=()
  for package; do
    [ "$(dpkg-query -Wf '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] ||
      missing+=("$package")
  done
  ((${#missing[@]})) || return 0
  # Packages must not start their services. Docker's, for example, changes the firewall.
  if [ ! -e /usr/sbin/policy-rc.d ]; then
    trap 'rm /usr/sbin/policy-rc.d' EXIT
    printf '#!/bin/sh\nexit 101\n' | install /dev/stdin /usr/sbin/policy-rc.d
  fi
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
)

# Installs the programs that the gate's tests run.
install_gate_packages() {
  apt_install serf haproxy nginx-light libnginx-mod-stream openssl shellcheck socat busybox \
    procps iproute2 curl bsdutils man-db systemd gcc libc6-dev libcap2-bin zsh jq libatomic1 tini
  install_node "$shipped_node" "$node_prefix"
}

# conda_install PREFIX SPEC...: installs programs from conda-forge in PREFIX/bin.
conda_install() {
  if ! command -v micromamba >/dev/null; then
    echo "$0: micromamba is needed to install ${*:2}; install it, or put the programs in $1/bin" >&2
    return 1
  fi
  micromamba create -y -q -p "$1" -c conda-forge "${@:2}"
}

# with_report NAME COMMAND...: runs a Vitest command so that its tests count in the summary.
with_report() {
  "${@:2}" --reporter=default --reporter=json "--outputFile.json=$reports/$1.json"
}

# The build that every later stage uses. The compiler also type-checks what it compiles.
stage_build() {
  npm ci --ignore-scripts --loglevel=error
  npm run --silent build
}

# run_stage NAME: runs the function stage_NAME and records its result and duration. A failure does
# not stop the script, so that one run reports every failing stage.
run_stage() {
  local started=$SECONDS status result=passed
  printf '\n==> %s\n' "$1"
  # In an `if` or `||` list, bash would ignore errexit inside the stage.
  set +e
  (set -e; "stage_${1//-/_}")
  status=$?
  set -e
  if ((status)); then
    result=FAILED
    failed_stages=$((failed_stages + 1))
  fi
  stage_results+=("$(printf '%-12s %5d s  %s' "$1" $((SECONDS - started)) "$result")")
}

# Installs the packages and builds. No other stage can run if either fails.
prepare() {
  run_stage packages
  ((failed_stages == 0)) || exit 1
  PATH=$node_prefix/bin:$PATH
  echo "Node.js $(node --version)"
  run_stage build
  ((failed_stages == 0)) || exit 1
}

print_summary() {
  local status=$?
  printf '\n==> summary\n'
  printf '%s\n' "${stage_results[@]}"
  printf '%-12s %5d s\n' total "$SECONDS"
  node .ci/summarize-tests.js "$reports" || status=1
  ((failed_stages == 0)) || status=1
  rm -rf "$reports"
  exit "$status"
}
trap print_summary EXIT
