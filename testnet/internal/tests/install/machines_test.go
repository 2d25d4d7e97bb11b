//go:build external

package install

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// A lab is an isolated network for test machines. It has a DNS server, an ACME server and a mail server, all at
// labAddress.
type lab struct {
	t     *testing.T
	dir   string
	mail  *testnet.MailSink
	roots *x509.CertPool
}

const labAddress = "10.9.0.1"

// enterLab reports whether this process runs in a lab's namespaces. If not, it reruns the test in new namespaces before
// it returns false.
func enterLab(t *testing.T) bool {
	const envInLab = "VALISE_MACHINE_LAB"
	if os.Getenv(envInLab) != "" {
		return true
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount-proc", "--pid", "--fork", "--kill-child",
		os.Args[0], "-test.v", "-test.timeout=15m", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), envInLab+"=1", "TMPDIR="+t.TempDir(), "PATH="+os.Getenv("PATH")+":/usr/sbin")
	cmd.Stdout = t.Output()
	cmd.Stderr = t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(proctest.NewCgroup(t).Fd())}
	must.OK(t, cmd.Run())
	return false
}

// run runs a shell script in the lab's directory.
func (l *lab) run(script string) {
	l.t.Helper()
	cmd := exec.CommandContext(l.t.Context(), "sh", "-exc", script)
	cmd.Dir = l.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		l.t.Fatalf("%v\n%s", err, out[max(0, len(out)-4000):])
	}
}

// start starts a server, which runs until the namespaces are destroyed.
func (l *lab) start(line string, attributes *syscall.SysProcAttr) *exec.Cmd {
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir = l.dir
	cmd.SysProcAttr = attributes
	must.OK(l.t, cmd.Start())
	return cmd
}

// eventually calls try until it succeeds, for up to three minutes.
func (l *lab) eventually(description string, try func() error) {
	l.t.Helper()
	deadline := time.Now().Add(3 * time.Minute)
	for {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			l.t.Fatalf("waiting for %s: %v", description, err)
		}
		time.Sleep(300 * time.Millisecond)
	}
}

// labScript sets up the lab's network.
const labScript = "address=" + labAddress + `
	# Create the bridge that connects the machines.
	mount -t tmpfs none /run
	ip link set lo up
	ip link add lab type bridge
	ip address add $address/24 dev lab
	ip link set lab up
	echo nameserver $address >resolv.conf
	mount --bind resolv.conf /etc/resolv.conf

	# Create the certificate of the ACME and mail servers.
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=lab \
		-addext subjectAltName=IP:$address,DNS:mail.example.internal -keyout key -out lab.crt

	# Start the DNS server.
	records() {
		echo --host-record=mail.example.internal,$address
		for name in files.example drive.example autoconfig.staff; do
			echo --host-record=$name.internal,10.9.0.11
			echo --host-record=$name.internal,10.9.0.12
		done
		for name in example staff; do
			echo --mx-host=$name.internal,mail.example.internal
			echo --txt-record=$name.internal,v=spf1
			echo --txt-record=mail._domainkey.$name.internal,p=AAAA
		done
	}
	dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --pid-file= --local=/#/ $(records)

	# Configure the ACME server, Pebble.
	cat >pebble <<-END
		{"pebble": {
			"listenAddress": ":14000", "managementListenAddress": ":15000",
			"certificate": "lab.crt", "privateKey": "key",
			"httpPort": 80, "tlsPort": 443,
			"retryAfter": {"authz": 1, "order": 1},
			"profiles": {"default": {"description": "short", "validityPeriod": 150}}
		}}
	END`

// newLab starts the lab's servers. The public host names resolve to the first two machines, and certificates are valid
// for 150 seconds.
func newLab(t *testing.T) *lab {
	l := &lab{t: t, dir: t.TempDir(), roots: x509.NewCertPool()}
	l.run(labScript)

	// Start Pebble, and trust its root certificate.
	l.start(`PEBBLE_VA_NOSLEEP=1 exec "`+proctest.InstalledPath(t, "VALISE_PEBBLE")+`/pebble" -config pebble`, nil)
	l.run(`timeout 60 sh -c 'until curl -fs --noproxy "*" --cacert lab.crt -o authority.crt https://` + labAddress +
		`:15000/roots/0; do sleep 0.1; done'`)
	root, err := os.ReadFile(l.dir + "/authority.crt")
	must.OK(t, err)
	l.roots.AppendCertsFromPEM(root)

	pair, err := tls.LoadX509KeyPair(l.dir+"/lab.crt", l.dir+"/key")
	must.OK(t, err)
	l.mail, err = testnet.ListenMailSink(labAddress+":587", &tls.Config{Certificates: []tls.Certificate{pair}})
	must.OK(t, err)
	l.mail.RequireSenderLogin(smtptest.Password)
	return l
}

// A machine is a minimal Debian container with its own systemd. It mounts the lab's "shared" directory at /shared, and
// an 8 GiB file system at /var/lib/valise.
type machine struct {
	*lab
	name, address string
	cgroup        *os.File
	unsharePID    int // PID of the unshare process that contains it
}

// prepareMachineScript prepares the machine $name at $address, from the system image in $debian.
const prepareMachineScript = `
	# Create the root file system.
	cp -a "$debian" $name
	cp resolv.conf $name/etc
	echo $name >$name/etc/hostname
	echo 127.0.0.1 localhost $name >$name/etc/hosts
	cat lab.crt authority.crt >>$name/etc/ssl/certs/ca-certificates.crt

	# Create the data disk.
	mkdir -p shared $name.disk
	mount -t tmpfs -o size=8g,mode=755 none $name.disk
	mkdir -m 700 $name.disk/lost+found

	# Connect a network namespace to the bridge.
	ip netns add $name
	ip link add $name type veth peer eth0 netns $name
	ip link set $name master lab up
	ip -n $name address add $address/24 dev eth0
	ip -n $name link set eth0 up
	ip -n $name link set lo up`

// bootMachineScript runs the machine $name with systemd-nspawn. Any output in $name.log is an error.
const bootMachineScript = `
	exec unshare --cgroup --pid --fork --mount-proc sh -ec "
		mount -t cgroup2 none /sys/fs/cgroup
		exec env SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn -q -D $name --register=no --keep-unit \
			--network-namespace-path=/run/netns/$name --resolv-conf=off --link-journal=no --console=passive \
			--bind $PWD/shared:/shared --bind $PWD/$name.disk:/var/lib/valise --boot
	" >$name.log 2>&1`

// boot starts a machine at the address 10.9.0.number, and waits until it has booted.
func (l *lab) boot(name string, number int) *machine {
	m := &machine{lab: l, name: name, address: fmt.Sprint("10.9.0.", number), cgroup: proctest.NewCgroup(l.t)}
	vars := fmt.Sprintf("name=%s address=%s debian='%s'\n", name, m.address, proctest.InstalledPath(l.t, "VALISE_DEBIAN"))
	l.run(vars + prepareMachineScript)
	inCgroup := &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(m.cgroup.Fd())}
	m.unsharePID = l.start(vars+bootMachineScript, inCgroup).Process.Pid

	l.t.Cleanup(func() {
		log, err := m.try("journalctl --no-pager -u valise -u valise-upgrade | tail -30")
		if log == "" {
			log = fmt.Sprint(err)
		}
		if l.t.Failed() {
			l.t.Logf("%s: %s", name, log)
		}
		must.OK(l.t, syscall.Unmount(l.dir+"/"+name+".disk", syscall.MNT_DETACH))
	})

	l.eventually(name+" to boot", func() error {
		if output, _ := os.ReadFile(l.dir + "/" + name + ".log"); len(output) > 0 {
			l.t.Fatalf("%s", output)
		}
		_, err := m.try("systemctl is-active multi-user.target")
		return err
	})
	return m
}

// try runs a shell script as root in the machine.
func (m *machine) try(script string) (string, error) {
	pid := fmt.Sprint(m.unsharePID)
	for range 2 { // descend from unshare through systemd-nspawn to the machine's init
		child, err := os.ReadFile(fmt.Sprintf("/proc/%s/task/%[1]s/children", pid))
		if err != nil {
			return "", err
		}
		pid = strings.TrimSpace(string(child))
	}

	cmd := exec.Command("nsenter", "--all", "--root", "--wd", "--target", pid, "sh", "-ec", script)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", m.name, err, out)
	}
	return string(out), err
}

// mustRun is like try, but ends the test if the script fails.
func (m *machine) mustRun(script string) string {
	m.t.Helper()
	out, err := m.try(script)
	if err != nil {
		m.t.Fatalf("%s\n%v", script, err)
	}
	return out
}

// waitFor repeats a script until it succeeds, and returns its output.
func (m *machine) waitFor(script string) (out string) {
	m.t.Helper()
	m.eventually(script, func() (err error) {
		out, err = m.try(script)
		return err
	})
	return out
}
