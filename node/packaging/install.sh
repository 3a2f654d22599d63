# shellcheck shell=sh
# Installs Shoal @VERSION@ from a release directory. It installs nothing unless the signature and the checksum match.
# node/packaging/release fills in the values below.

version='@VERSION@'
url='@URL@'
glibc='@GLIBC@'
# The same key, for openssl and for ssh-keygen.
pem_key='@PEM_KEY@'
ssh_key='@SSH_KEY@'
# The kind, the system, the architecture and the name of each file.
files='@FILES@'

help() {
  cat <<END
Usage: sh install.sh [OPTION]... [init|join [ARGUMENT]...]
Installs Shoal $version. With init or join, it then runs that command of \`shoal cluster\`.

  --from DIR|URL   the release directory (default: the directory of this script${url:+, or $url})
  --client         install only the command line; the default on macOS
  --prefix DIR     put the client in DIR/bin (default: /usr/local for root, otherwise ~/.local)
  --tar            install the tarball in /usr/local, and no package
  --replace        replace another version on a node, which restarts the node
  --select         only print the name of the file for this machine
END
}

fail() {
  echo "install.sh: $*" >&2
  exit 1
}

usage() {
  echo "install.sh: $*; see --help" >&2
  exit 2
}

has() {
  command -v "$1" >/dev/null 2>&1
}

# find_file KIND: sets $kind and $file, if the release has that kind for this machine.
find_file() {
  file=$(printf '%s\n' "$files" | sed -n "s/^$1 $system $arch //p")
  kind=$1
  [ -n "$file" ]
}

check_glibc() {
  own=$(getconf GNU_LIBC_VERSION 2>/dev/null) || fail "Shoal needs glibc, and this system has another C library"
  own=${own#glibc 2.}
  [ "${own%%.*}" -ge "${glibc#2.}" ] || fail "Shoal needs glibc $glibc or later, and this system has 2.$own"
}

choose_file() {
  case $(uname -s) in
    Linux) system=linux && check_glibc ;;
    Darwin) system=macos wanted=client ;;
    *) fail "$(uname -s) is not supported; on Windows, unpack the .zip file" ;;
  esac
  case $(uname -m) in
    x86_64 | amd64) arch=x86_64 ;;
    aarch64 | arm64) arch=aarch64 ;;
    *) fail "the architecture $(uname -m) is not supported" ;;
  esac
  [ "$system" = macos ] || [ "$(getconf LONG_BIT)" = 64 ] || fail "Shoal needs a 64-bit system, and only the kernel is one"
  # A package and a tarball on one machine would shadow each other.
  if [ -n "$wanted" ]; then
    find_file "$wanted"
  elif [ -f /usr/local/bin/shoal ] && [ -f /usr/local/lib/systemd/system/shoal.service ]; then
    find_file tar
  else
    { has dpkg && [ -e /etc/debian_version ] && find_file deb; } ||
      { has rpm && rpm --quiet --query rpm && find_file rpm; } || find_file tar
  fi || fail "this release has no ${wanted:-package} for $system on $arch"
}

# Works on a private copy, so that the source cannot change a file after its verification.
fetch() {
  case $from in
    http://* | https://*)
      if has curl; then
        curl --fail --silent --show-error --location --connect-timeout 30 --retry 3 --output "$work/$1" "${from%/}/$1"
      elif has wget; then
        wget -q -O "$work/$1" "${from%/}/$1"
      else
        fail "downloading needs curl or wget"
      fi
      ;;
    *) cp -- "$from/$1" "$work/$1" ;;
  esac || fail "cannot get $1 from $from; nothing was installed"
}

verify_checksums() {
  if has openssl; then
    fetch SHA256SUMS.sig
    printf '%s\n' "$pem_key" >"$work/key"
    openssl dgst -sha256 -verify "$work/key" -signature "$work/SHA256SUMS.sig" "$work/SHA256SUMS" >/dev/null 2>&1
  elif has ssh-keygen; then
    fetch SHA256SUMS.sshsig
    printf 'release %s\n' "$ssh_key" >"$work/key"
    ssh-keygen -Y verify -f "$work/key" -I release -n shoal-release -s "$work/SHA256SUMS.sshsig" \
      <"$work/SHA256SUMS" >/dev/null 2>&1
  else
    fail "verifying the release needs openssl, or ssh-keygen from OpenSSH 8.1 or later"
  fi || fail "the signature of SHA256SUMS does not match the key in this script; nothing was installed"
}

download() {
  [ -n "$from" ] || usage "this script does not know where its release is; pass --from DIR or --from URL"
  fetch SHA256SUMS
  verify_checksums
  fetch "$file"
  if has sha256sum; then sum=$(sha256sum <"$work/$file"); else sum=$(shasum -a 256 <"$work/$file"); fi
  grep -qxF "${sum%% *}  $file" "$work/SHA256SUMS" || fail "$file does not match its signed checksum; nothing was installed"
}

deb_status() {
  dpkg-query --show --showformat '${db:Status-Status}' shoal 2>/dev/null || true
}

is_installed() {
  case $kind in
    deb) [ "$(deb_status)" = installed ] ;;
    rpm) rpm --quiet --query shoal ;;
    tar) getent passwd shoal-task >/dev/null && [ -f /usr/local/lib/systemd/system/shoal.service ] ;;
  esac && [ "$("$program" --version 2>/dev/null)" = "shoal $version" ]
}

apt_get() {
  DEBIAN_FRONTEND=noninteractive apt-get -qq -y -o DPkg::Lock::Timeout=300 "$@" >>"$work/log" 2>&1
}

install_deb() {
  before=$(deb_status)
  # A new cloud machine has no package index, and would get none of the recommended packages.
  has nft || ! has apt-get || timeout 60 apt-get -qq update >>"$work/log" 2>&1 || true
  if has apt-get; then
    apt_get install "$work/$file" || apt_get install --no-install-recommends "$work/$file"
  else
    dpkg --install "$work/$file" >>"$work/log" 2>&1
  fi && return
  [ "$before" = installed ] || dpkg --remove --force-remove-reinstreq shoal >/dev/null 2>&1 || true
  return 1
}

install_rpm() {
  # Without a network, dnf fails for lack of its repositories.
  { has dnf && dnf --assumeyes --quiet install "$work/$file"; } || rpm --upgrade "$work/$file"
} >>"$work/log" 2>&1

# Unpacks beside the destination, so that a full disk fails before the first file is renamed into place.
unpack() {
  mkdir -p "$prefix/bin" && stage=$(mktemp -d "$prefix/.shoal.XXXXXX") &&
    tar -xzof "$work/$file" -C "$stage" --strip-components=1
} 2>>"$work/log"

install_client() {
  unpack && mv -f "$stage/shoal" "$program"
}

install_tar() {
  unpack || return
  if ! getent passwd shoal-task >/dev/null; then
    getent group shoal-task >/dev/null || groupadd --system shoal-task || return
    useradd --system --gid shoal-task --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin shoal-task || return
  fi
  (cd "$stage" && find lib share -type f) >"$work/list" || return
  while read -r path; do
    mkdir -p "$prefix/${path%/*}" && mv -f "$stage/$path" "$prefix/$path" || return
  done <"$work/list"
  # The binary comes last: without it, the next run starts again.
  mv -f "$stage/bin/shoal" "$program" || return
  ! has restorecon || restorecon "$program" "$prefix/lib/systemd/system/shoal.service" || true
  if [ -d /run/systemd/system ]; then
    systemctl daemon-reload && systemctl try-restart shoal.service
  fi
}

install() {
  case $kind in
    client) [ -n "$prefix" ] || { [ "$(id -u)" = 0 ] && prefix=/usr/local; } || prefix=$HOME/.local ;;
    tar) prefix=/usr/local ;;
    *) prefix=/usr ;;
  esac
  program=$prefix/bin/shoal
  if is_installed; then
    echo "Shoal $version is already installed as $program."
    return
  fi
  [ "$kind" = client ] || [ "$(id -u)" = 0 ] || fail "installing a node needs root; run this with sudo, or pass --client"
  if [ -e /etc/shoal/shoal.toml ] && [ "$kind" = client ] && [ "$prefix" = /usr/local ]; then
    fail "this machine is a node, whose binary has all commands; to install a client elsewhere, pass --prefix"
  fi
  installed=$(shoal --version 2>/dev/null) || installed=""
  if [ -e /etc/shoal/shoal.toml ] && [ "$kind" != client ] && [ -z "$replace" ] && [ "${installed:-shoal $version}" != "shoal $version" ]; then
    fail "this node runs $installed; upgrade it with \`shoal upgrade apply\`, or pass --replace"
  fi
  work=$(mktemp -d "${TMPDIR:-/var/tmp}/shoal.XXXXXX")
  chmod 755 "$work"
  : >"$work/log"
  download
  "install_$kind" || fail "cannot install $file: $(tail -n 15 "$work/log")"
  rm -rf "$work" ${stage:+"$stage"}
  echo "Installed Shoal $version as $program."
  [ "$kind" = client ] || has nft || echo "warning: container networks need nft; install the package nftables" >&2
  case :$search: in *":$prefix/bin:"*) ;; *) echo "Add $prefix/bin to your PATH." ;; esac
}

main() {
  set -eu
  umask 022
  search=$PATH PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
  from=$url wanted="" prefix="" replace="" select="" work="" stage=""
  trap 'rm -rf ${work:+"$work"} ${stage:+"$stage"}' EXIT
  trap 'exit 130' HUP INT TERM
  case $0 in *install.sh) [ ! -f "$(dirname "$0")/SHA256SUMS" ] || from=$(dirname "$0") ;; esac
  while [ $# -gt 0 ]; do
    case $1 in
      --from | --prefix)
        [ -n "${2:-}" ] || usage "$1 needs a value"
        if [ "$1" = --from ]; then from=$2; else prefix=$2; fi
        shift
        ;;
      --client | --tar) wanted=${1#--} ;;
      --replace) replace=yes ;;
      --select) select=yes ;;
      -h | --help) help && return ;;
      init | join) break ;;
      *) usage "unknown argument; the options come first, and then init or join" ;;
    esac
    shift
  done
  choose_file
  [ -z "$prefix" ] || [ "$kind" = client ] || usage "--prefix needs --client"
  if [ -n "$select" ]; then
    echo "$file"
    return
  fi
  install
  [ $# -eq 0 ] || exec "$program" cluster "$@"
}

# The shell reads the whole line before it runs any of it, so a truncated download does nothing.
{ main "$@"; }
