#!/bin/sh
# kubo.sh DIR PORT starts a Kubo that talks to loopback alone: its API at PORT, its gateway and its swarm at the next two. DIR/ipfs is its program: the installed one, or else one that is built once from its Go module.
set -eu
version=v0.42.0 go=${GO:-go} dir=$1 port=$2
program=$(command -v ipfs) || program=$(dirname "$($go env GOCACHE)")/valise-kubo-$version
if [ ! -e "$program" ]; then
	(cd "$dir" && export GOWORK=off GOFLAGS=-mod=mod CGO_ENABLED=0 && $go mod init kubo && $go mod edit -require github.com/ipfs/kubo@$version &&
		$go build -o made github.com/ipfs/kubo/cmd/ipfs && mv made "$program")
fi
ln -s "$program" "$dir/ipfs"
export IPFS_PATH="$dir/repository" IPFS_TELEMETRY=off
"$program" init --empty-repo --profile test,autoconf-off >/dev/null
while read -r key value; do "$program" config --json "$key" "$value"; done <<END
Routing.Type "none"
AutoTLS.Enabled false
Provide.Enabled false
HTTPRetrieval.Enabled false
Datastore.StorageMax "100GB"
Addresses.API "/ip4/127.0.0.1/tcp/$port"
Addresses.Gateway "/ip4/127.0.0.1/tcp/$((port + 1))"
Addresses.Swarm ["/ip4/127.0.0.1/tcp/$((port + 2))"]
END
exec "$program" daemon
