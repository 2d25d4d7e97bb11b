//go:build external

package install

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// packageScript follows an operator through the package's life cycle on a new machine. It creates /done on success.
const packageScript = `
# wait_for repeats a command until it succeeds, for about two minutes.
wait_for() {
	for i in $(seq 600); do
		if eval "$1" >out 2>&1; then return; fi
		sleep 0.2
	done
	cat out
	false
}
trap 'journalctl --no-pager -u valise -u valise-upgrade | tail -40' EXIT
cd /root
echo 127.0.0.1 files.example.test drive.example.test >>/etc/hosts

# Install version 1. The service stays inactive until it is set up, and then runs sandboxed as its own user.
apt-get install -y /packages/valise_1_*.deb | grep 'valise setup'
systemctl start valise
test "$(systemctl is-failed valise)" = inactive
valise setup --org example.test --site berlin --certificate self-signed --admin boss@example.test |
	grep 'systemctl restart valise'
systemctl restart valise
systemd-analyze security --no-pager --threshold 29 valise | tail -1
test "$(stat -c %U /proc/$(systemctl show -P MainPID valise))" = valise

# Store a file, download its first third, open the login page, and make a backup.
head -c 3000000 /dev/urandom >plan
link=$(valise put --account boss@example.test plan | sed -n 's/^Link: *//p')
curl -fsSk -r 0-999999 -o got "$link"
curl -fsSk https://drive.example.test/login | grep -q password
curl -fsSkL http://drive.example.test/login | grep -q password
systemctl reload valise
install -d -o valise /var/backups/valise
valise backup /var/backups/valise

# Protect the node key with a passphrase that is stored as a systemd credential.
systemctl stop valise
echo 'four long words of mine' >/tmp/passphrase
chmod 644 /tmp/passphrase
valise node passphrase --new-file /tmp/passphrase
mkdir -p /etc/credstore.encrypted
systemd-creds encrypt /tmp/passphrase /etc/credstore.encrypted/valise-node-key-passphrase
systemctl start valise
valise status --json | grep '"key_sealed": true'

# Upgrade to version 2, which restarts the service, and resume the download.
before=$(systemctl show -P MainPID valise)
apt-get install -y /packages/valise_2_*.deb | grep 'its turn'
wait_for 'test $(systemctl show -P MainPID valise) != $before && systemctl is-active valise'
curl -fsSk -C - -o got "$link"
cmp got plan

# Kill the service, which systemd must restart.
before=$(systemctl show -P MainPID valise)
kill -9 $before
wait_for 'test $(systemctl show -P MainPID valise) != $before && systemctl is-active valise'

# Remove the package, which keeps the data, and reinstall it.
apt-get remove -y valise | grep 'Keeping /var/lib/valise'
test -e /var/lib/valise/cluster.json
test "$(systemctl is-active valise)" = inactive
apt-get install -y /packages/valise_2_*.deb | grep 'is not running'
systemctl start valise
curl -fsSk "$link" | cmp - plan

# Purge it, which keeps only the backup.
apt-get purge -y valise | grep 'About to delete /var/lib/valise'
test ! -e /var/lib/valise
test -d /var/backups/valise
touch /done
`

// buildAndBootScript builds the packages from $SOURCE, and tests them in a copy of the system image $DEBIAN. It
// expects packageScript in the file "scenario".
const buildAndBootScript = `
# Build two versions of the package.
arch=$(dpkg --print-architecture) work=$PWD
(cd "$SOURCE"; sh scripts/cross.sh $arch bin/linux-$arch/valise; cp bin/linux-$arch/valise "$work")
cp -a "$DEBIAN" root
mkdir root/packages
cp scenario root
for version in 1 2; do
	PROGRAM=valise NATIVE=valise VERSION=$version sh "$SOURCE/packaging/build.sh" $arch root/packages
done
lintian --fail-on error,warning root/packages/valise_2_$arch.deb

# Unpack the layer of the container image, which is its largest file, and run the binary in it.
skopeo copy --insecure-policy -q oci-archive:root/packages/valise_2_$arch.oci.tar dir:copied
skopeo inspect docker-archive:root/packages/valise_2_$arch.oci.tar | grep $arch
mkdir layer
tar -C layer -xf "copied/$(ls -S copied | head -1)"
chroot --userspec 65532:65532 layer /usr/bin/valise setup --org example.test --site berlin --files localhost
test -e layer/var/lib/valise/cluster.json
grep -A2 "hashicorp/raft@.*: LICENSE" layer/usr/share/doc/valise/THIRD-PARTY-LICENCES
dpkg-deb -c root/packages/valise_2_$arch.deb | grep THIRD-PARTY-LICENCES

# The manual pages render without warnings.
for page in valise valise-setup valise-export; do
	MANWIDTH=100 man --warnings -l layer/usr/share/man/man1/$page.1.gz 2>warnings | grep DESCRIPTION
	test ! -s warnings
done

# Boot Debian with a unit that runs the scenario and then exits.
cat >root/etc/systemd/system/scenario.service <<END
[Unit]
Requires=multi-user.target
After=multi-user.target
SuccessAction=exit
FailureAction=exit
[Service]
Type=oneshot
ExecStart=/bin/sh -ex /scenario
StandardOutput=file:/log
END
mount -t cgroup2 none /sys/fs/cgroup
mount -t tmpfs none /run
SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn -q -D root --register=no --keep-unit --private-network \
	--link-journal=no --console=pipe --boot -- systemd.unit=scenario.service || true
cat root/log
test -e root/done
`

// The package is installed, set up, upgraded, removed and purged on a minimal Debian with its own systemd and network.
// The container image must work with nothing but its own layer. The test is not parallel, because it builds the binary.
func TestDebianPackageAndContainerImage(t *testing.T) {
	dir := t.TempDir()
	must.OK(t, os.WriteFile(dir+"/scenario", []byte(packageScript), 0o600))

	cmd := exec.CommandContext(t.Context(),
		"timeout", "-k", "20", "15m",
		"unshare", "--mount-proc", "--pid", "--fork", "--kill-child", "--cgroup",
		"sh", "-exc", buildAndBootScript)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "SOURCE="+proctest.SourceRoot(),
		"DEBIAN="+proctest.InstalledPath(t, "VALISE_DEBIAN"), "PATH="+os.Getenv("PATH")+":/usr/sbin")
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(proctest.NewCgroup(t).Fd())}
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out[max(0, len(out)-12000):])
	if err != nil {
		t.Error(err)
	}
}
