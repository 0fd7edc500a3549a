#!/bin/sh
# Copies one node's file out of the secret, and writes a profile without a key for the command line beside it.
#
#   copy-node-file.sh FROM TO NODE once|watch
set -eu
umask 027
from=$1/node-$3.toml to=$2/node-$3.toml profile=$2/profile.toml

# Each file is renamed into place, so that the node never reads half of one.
copy() {
  cat "$from" > "$to.new"
  {
    echo 'servers = ["unix:/var/lib/highwater/admin.sock"]'
    # The socket needs no TLS, but `user create` copies the authority's certificate into each login.
    sed -n "/^\[tls]/,/^\[/{/^ca = '''/,/^'''/p;}" "$to.new"
  } > "$profile.new"
  mv "$profile.new" "$profile"
  mv "$to.new" "$to"
  echo "copied $from"
}

if [ "$4" = once ]; then
  copy
  exit
fi

# Process 1 ignores a signal that has no handler, and the shell runs a handler during `wait`, but not during `sleep`.
trap 'exit 0' TERM
while :; do
  # A node whose file has left the secret keeps its last copy.
  if [ -e "$from" ] && ! cmp -s "$from" "$to"; then copy; fi
  sleep 5 &
  wait $!
done
