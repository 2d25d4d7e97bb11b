//go:build external

package drive

import (
	"strconv"
	"testing"

	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// If the node cannot write to its data directory, the hint explains how to fix that. The script tries three causes:
// files left by a run as root, missing write permission, and a read-only mount.
//
// In this file's scripts, n is the data directory, $BASE is the node's first port, and "says TEXT COMMAND" fails unless
// the command prints TEXT.
func TestUnwritableDataDirectoryHints(t *testing.T) {
	t.Parallel()
	proctest.RunScript(t, proctest.PublicTempDir(t), `
		cp "$VALISE" valise
		service="setpriv --reuid nobody --regid nogroup --clear-groups ./valise"
		$service init --org example.org --site berlin --dir n --listen-base $BASE

		# Run the node once as root. When it stops, it gives its files to the service user.
		./valise serve --dir n 2>log &
		until ./valise status --dir n; do kill -0 $!; sleep 0.1; done
		kill $!
		wait
		grep 'warning: n belongs to nobody' log
		test -z "$(find n -user root)"

		# A run that is killed cannot do that.
		chown -R root n/store
		says 'hint: .* belongs to root.*chown -R nobody n' $service serve --dir n

		# Remove the write permission.
		chown -R nobody n
		chmod -R a-w n
		says 'hint: .*chmod -R u+rwX n' $service serve --dir n

		# Mount the directory read-only.
		says 'hint: .*read-only file system' unshare -m sh -c "mount --bind -o ro n n; ./valise serve --dir n"`,
		"BASE="+strconv.Itoa(proctest.FreePorts(t)))
}

// The generated nginx configuration and the manual's curl and wget commands work as documented.
func TestTransfersBehindNginx(t *testing.T) {
	t.Parallel()
	proctest.RunScript(t, proctest.PublicTempDir(t), `
		# Create a self-signed certificate, and make curl and wget trust it.
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
			-addext subjectAltName=DNS:localhost -keyout valise.key -out valise.pem
		export CURL_CA_BUNDLE=$PWD/valise.pem
		echo "ca_certificate = $CURL_CA_BUNDLE" >.wgetrc

		# Generate the nginx configuration, and change it to use this certificate and the ports from $PROXY up.
		files=https://localhost:$((PROXY))
		app=https://localhost:$((PROXY + 1))
		$VALISE init --org example.org --site berlin --dir n --listen-base $BASE --public-files $files --public-app $app
		{
			echo "daemon off; pid $PWD/pid; error_log stderr; events {} http { access_log off;"
			$VALISE config nginx --dir n |
				sed "s,/etc/ssl,$PWD," |
				awk -v port=$PROXY '/listen 443/ { sub(443, "127.0.0.1:" port++) } { print }'
			echo '}'
		} >nginx.conf

		# Start the node and nginx. "kill -0" fails the script if either exits.
		$VALISE serve --dir n 2>log &
		node=$!
		nginx -e stderr -c $PWD/nginx.conf &
		nginx=$!
		trap "kill $node $nginx; wait" EXIT
		until $VALISE status --dir n && curl -fs $app/ >/dev/null; do kill -0 $node $nginx; sleep 0.1; done

		# Create an account, and save its API token as a request header.
		$VALISE account add --dir n ann@example.org
		invitation=$($VALISE account invite --dir n ann@example.org | grep -o 'https://[^ ]*')
		curl -fs -c jar -H "Origin: $app" -d 'password=four words of mine' $invitation
		curl -fs -b jar -H "Origin: $app" -d label=curl $app/account/devices |
			sed -n 's/.*class="secret">\([^<]*\).*/Authorization: Bearer \1/p' >token

		# Upload a file, and download it under its own name.
		head -c 40M /dev/urandom >large
		link=$(curl -f -H @token -T large "$app/api/v1/files?name=%E7%85%A7%E7%89%87%20%231.bin" |
			grep -o 'https://[^"]*' | head -1)
		curl -fOJ -D headers $link
		cmp large '照片 #1.bin'
		grep -i no-store headers

		# Resume a download.
		head -c 1M large >part
		wget -c -O part "$link?v=sent"
		cmp large part

		# Download a ZIP archive. A link ends in /TOKEN/NAME.
		without_name=${link%/*}
		link_token=${without_name##*/}
		curl -f -o all.zip "$files/m/$link_token?dl=1"
		unzip -p all.zip | cmp large -

		# A link that allows only one download can be resumed, but not used again.
		once=$($VALISE put --dir n --account ann@example.org --downloads 1 --name once.bin large | grep -o 'https://[^ ]*')
		address=$(curl -fs --data do=get --write-out '%{redirect_url}' $once)
		head -c 1M large >once.bin
		curl -fLO -C - "$address"
		cmp large once.bin
		says 'no download left' curl --data do=get $once

		# A wrong Host header gets status 421.
		says 421 curl -H 'Host: upstream' $app/
		grep 'another host' log`,
		"BASE="+strconv.Itoa(proctest.FreePorts(t)), "PROXY="+strconv.Itoa(proctest.FreePorts(t)))
}

// A disk without free inodes counts as full, and the node keeps running. The script leaves 100 inodes free on a tmpfs.
// Uploads must then fail while ledger writes succeed, and must work again once inodes are freed.
func TestInodeExhaustionCountsAsFullDisk(t *testing.T) {
	t.Parallel()
	proctest.RunScript(t, t.TempDir(), `
		mkdir disk
		head -c 100000 /dev/urandom >plan
		exec unshare -m sh -exc '
			mount -t tmpfs -o size=64g,nr_inodes=1000 none disk
			$VALISE init --org example.org --site berlin --dir disk/n --listen-base $BASE
			$VALISE serve --dir disk/n 2>log &
			trap "kill $!; wait" EXIT
			until $VALISE status --dir disk/n; do kill -0 $!; sleep 0.1; done
			$VALISE account add --dir disk/n you@example.org

			# Use up the inodes, and wait for the warning.
			mkdir disk/other
			free_inodes=$(stat -f -c %d disk)
			seq $((free_inodes - 100)) | (cd disk/other; xargs touch)
			until $VALISE status --dir disk/n | grep "df -i"; do kill -0 $!; sleep 0.1; done

			# An upload fails, but adding an account works.
			if $VALISE put --dir disk/n --account you@example.org plan; then false; fi
			$VALISE account add --dir disk/n other@example.org

			# Free the inodes.
			rm -r disk/other
			until $VALISE put --dir disk/n --account you@example.org plan; do kill -0 $!; sleep 0.1; done'`,
		"BASE="+strconv.Itoa(proctest.FreePorts(t)))
}
