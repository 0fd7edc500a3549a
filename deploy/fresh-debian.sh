# shellcheck shell=bash
# Boots a fresh Debian with its own systemd in a folder, for deploy/check-packages.
#
# All programs of that system, also the scripts of its packages, run in a user namespace. Its root is an unprivileged
# user of the machine, so the kernel refuses it the clock, modules, devices, sysctls, SysRq and other users' files.
# It also has its own mounts, processes, network, host name and IPC, and sees only its own folder.
#
# systemd needs a control group. It gets an empty one below the caller's, as the root of its cgroup namespace.
# `shut_down` removes it.

readonly suite=bookworm
# The machine's ids for the system's users and groups. They are above the ranges of adduser, subuid and systemd-nspawn.
readonly first_id=1900000000 id_count=65536

# The system's folder, and a descriptor of its user namespace.
root=
users=
control_group=
# The system's init process, and the process that started it. All other processes and all mounts end with them.
init=
unshared=

as_its_root() { nsenter --user="/proc/self/fd/$users" -- "$@"; }

# An inherited descriptor would lead out of the system's folder.
close_descriptors() {
  local path number
  for path in /proc/self/fd/*; do
    number=${path##*/}
    if [ "$number" -gt 2 ] && [ "$number" != "$users" ]; then exec {number}>&-; fi
  done
}

# Creates the user namespace and the control group for a system in this new folder. If the machine refuses a step,
# prints why and fails.
isolate() {
  local holder hierarchy folder
  root=$1
  unshare --user true || return
  unshare --user sleep 60 &
  holder=$!
  while [ "/proc/$holder/ns/user" -ef /proc/self/ns/user ]; do sleep 0.05; done
  if echo "0 $first_id $id_count" > "/proc/$holder/uid_map" && echo "0 $first_id $id_count" > "/proc/$holder/gid_map"; then
    exec {users}< "/proc/$holder/ns/user"
  fi
  kill "$holder"
  wait "$holder" || true
  [ -n "$users" ] || { echo "the user ids from $first_id on are not available"; return 1; }

  install -d -o "$first_id" -g "$first_id" "$root" || return
  as_its_root test -w "$root" || { echo "other users cannot reach $root: set TMPDIR"; return 1; }
  as_its_root unshare --mount --pid --net --uts --ipc --cgroup --fork --mount-proc true || return

  hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || { echo 'no cgroup2 is mounted'; return 1; }
  folder=$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/highwater-check-$$
  mkdir "$folder" || return
  control_group=$folder
  # The files with the group's own limits stay with the machine's root.
  chown "$first_id:$first_id" "$control_group"{,/cgroup.procs,/cgroup.subtree_control,/cgroup.threads}
}

# Runs as process 1 of the new namespaces. Makes the folder their root, and executes a command there.
enter() {
  set -euo pipefail
  local path device
  # The read-only mounts below are only a second line of defence.
  for path in /proc/sys/kernel/core_pattern /proc/sys/vm/drop_caches /proc/sysrq-trigger /etc/passwd; do
    [ ! -w "$path" ] || { echo "the fresh Debian could write to the machine's $path" >&2; exit 1; }
  done
  mount --bind "$1" "$1"
  cd "$1"
  shift
  mount -t proc proc proc
  for path in proc/sys proc/sysrq-trigger; do
    if [ -e "$path" ]; then mount --bind -o ro "$path" "$path"; fi
  done
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 tmpfs run
  mount -t tmpfs -o mode=755 tmpfs dev
  for device in null zero full random urandom tty; do
    touch "dev/$device"
    mount --bind "/dev/$device" "dev/$device"
  done
  mkdir dev/pts dev/shm
  mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
  ln -s pts/ptmx dev/ptmx
  ln -s /proc/self/fd dev/fd
  ip link set lo up
  mkdir -p mnt/outside
  pivot_root . mnt/outside
  hash -r
  umount --lazy mnt/outside
  exec env -i container=lxc PATH=/usr/sbin:/usr/bin "$@"
}

# Starts a command as the system's process 1, in the background. Its own session keeps it from the caller's terminal.
start() {
  (
    echo "$BASHPID" > "$control_group/cgroup.procs"
    close_descriptors
    exec setsid nsenter --user="/proc/self/fd/$users" -- env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin \
      unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child \
      bash -c "$(declare -f enter); enter \"\$@\"" enter "$root" "$@"
  ) < /dev/null &> "$root.log" &
  unshared=$!
}

unpack() { as_its_root tar --extract --directory "$root" --numeric-owner; }

# Fills the system's folder from a tarball in this cache. The first run creates the tarball.
install_debian() {
  local tarball=$1/$suite.tar
  if [ -f "$tarball" ]; then
    unpack < "$tarball"
    return
  fi
  # With --foreign, debootstrap only downloads and unpacks. The packages' scripts run in its second stage.
  # Without the variable, debootstrap replaces the folder /proc with a link if it runs in Docker.
  container=lxc unshare --mount debootstrap --foreign --variant=minbase --include=systemd,dbus "$suite" "$root.download" \
    &> "$root.log" || { tail "$root.log"; return 1; }
  tar --create --directory "$root.download" --exclude './dev/*' . | unpack
  start /debootstrap/debootstrap --second-stage
  wait "$unshared" || { unshared=; tail "$root.log"; return 1; }
  unshared=
  mkdir -p "$1"
  as_its_root tar --create --directory "$root" --numeric-owner --exclude '*.deb' . > "$tarball.$$"
  mv "$tarball.$$" "$tarball"
}

boot() {
  local deadline=$((SECONDS + 120)) state=
  start /lib/systemd/systemd
  until [[ $state = running || $state = degraded ]]; do
    if [ ! -e "/proc/$unshared" ] || [ "$SECONDS" -gt "$deadline" ]; then
      echo "systemd did not start: $(tail "$root.log")" >&2
      return 1
    fi
    sleep 0.2
    init=$(pgrep --parent "$unshared" --exact systemd) || continue
    state=$(inside 'systemctl is-system-running' < /dev/null 2> /dev/null) || true
  done
}

# Runs a script as the system's root, in its home folder.
inside() (
  close_descriptors
  exec setsid --wait nsenter --target "$init" --user --mount --pid --net --uts --ipc --cgroup -- \
    env -i --chdir /root HOME=/root LC_ALL=C.UTF-8 PATH=/usr/local/bin:/usr/sbin:/usr/bin bash -euo pipefail -c "$1"
)

# Ends all of the system's processes, and removes its control group.
shut_down() {
  if [ -n "$unshared" ]; then { kill -KILL "$unshared"; wait "$unshared"; } 2> /dev/null || true; fi
  if [ -n "$control_group" ]; then
    while grep --quiet 'populated 1' "$control_group/cgroup.events"; do sleep 0.1; done
    find "$control_group" -depth -type d -delete
  fi
}
