//go:build long

package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/netio/freeport"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// A kubo is a stock IPFS node. It neither encrypts its data nor syncs it to disk.
type kubo struct {
	dir  string
	port int
}

// startKubo starts a Kubo node and waits for its HTTP gateway. The gateway listens on port+1, and libp2p on port+2.
func startKubo(b *testing.B, ctx context.Context) *kubo {
	k := &kubo{b.TempDir(), proctest.FreePorts(b)}
	cmd := exec.Command("sh", "testdata/kubo.sh", k.dir, strconv.Itoa(k.port))
	cmd.Stderr = b.Output()
	must.OK(b, cmd.Start())
	exited := make(chan struct{})
	go func() { _ = cmd.Wait(); close(exited) }()
	b.Cleanup(func() { _ = cmd.Process.Kill(); <-exited })

	// Wait until the gateway's port is no longer free.
	for freeport.Check(freeport.Localhost, k.port+1) == nil {
		select {
		case <-exited:
			b.Fatal("Kubo exited")
		case <-ctx.Done():
			b.Fatal("timed out waiting for Kubo to start")
		case <-time.After(200 * time.Millisecond):
		}
	}
	return k
}

// run runs an ipfs command against this node and returns its output.
func (k *kubo) run(b *testing.B, args ...string) string {
	cmd := exec.Command(k.dir+"/ipfs", args...)
	cmd.Env = []string{"IPFS_PATH=" + k.dir + "/repository", "HOME=" + k.dir}
	out, err := proctest.Output(cmd)
	must.OK(b, err)
	return strings.TrimSpace(out)
}

// A comparison sums the run times of Valise and Kubo, which alternate. The page cache is flushed before each run, so
// that neither pays for the other's writes.
type comparison struct{ valise, kubo time.Duration }

// run times the same operation once in each system, Kubo first.
func (c *comparison) run(valise, kubo func()) {
	c.kubo += timeAfterSync(kubo)
	c.valise += timeAfterSync(valise)
}

// timeAfterSync flushes the page cache, and then times the operation.
func timeAfterSync(operation func()) time.Duration {
	syscall.Sync()
	start := time.Now()
	operation()
	return time.Since(start)
}

// report reports Valise's speed relative to Kubo, and its seconds per iteration.
func (c *comparison) report(b *testing.B, name string) {
	b.ReportMetric(float64(c.kubo)/float64(c.valise), name+"-of-kubo")
	b.ReportMetric(c.valise.Seconds()/float64(b.N), name+"-s")
}

// startWithKubo starts two Valise processes, with one replica of each file, and two Kubo nodes.
func startWithKubo(b *testing.B) (context.Context, *proctest.Cluster, testnet.User, [2]*kubo) {
	ctx, cancel := context.WithTimeout(b.Context(), 30*time.Minute)
	b.Cleanup(cancel)
	kubos := [2]*kubo{startKubo(b, ctx), startKubo(b, ctx)}
	firstID := kubos[0].run(b, "id", "-f", "<id>")
	kubos[1].run(b, "swarm", "connect", fmt.Sprintf("/ip4/127.0.0.1/tcp/%d/p2p/%s", kubos[0].port+2, firstID))

	cluster := proctest.Start(b, ctx, []string{"berlin", "paris"})
	cluster.Run(b, ctx, "", cluster.Binary, "cluster", "replication", "--dir", cluster.Daemons[0].Dir,
		"--replicas", "1", "--write-quorum", "1")
	clustertest.Sleep(ctx, 5*time.Second) // let the placement table catch up
	return ctx, cluster, cluster.AddUser(b, ctx, "sender@example.org"), kubos
}

// BenchmarkSpeedLargeFile stores 1 GiB from the command line, and reads it through the node without a replica.
func BenchmarkSpeedLargeFile(b *testing.B) {
	const size = 1 << 30
	_, cluster, user, kubos := startWithKubo(b)
	filePath := filepath.Join(b.TempDir(), "large.bin")

	var storing, coldRead comparison
	var cpuUsed, diskCopyTime time.Duration
	for b.Loop() {
		f, err := os.Create(filePath)
		must.OK(b, err)
		_, err = io.Copy(f, clustertest.RandomReader(size))
		must.OK(b, errors.Join(err, f.Close()))
		diskCopyTime += copyToDisk(b, filePath)

		// Store the file on the first node of each system.
		var stored struct{ Link string }
		storeInValise := func() {
			before := cpuTime(b, cluster, 0)
			put := exec.Command(cluster.Binary, "put", "--json", "--dir", cluster.Daemons[0].Dir,
				"--account", user.Address, filePath)
			out, err := proctest.Output(put)
			must.OK(b, err)
			must.OK(b, json.Unmarshal([]byte(out), &stored))
			nodeCPU := cpuTime(b, cluster, 0) - before
			cpuUsed += nodeCPU + put.ProcessState.UserTime() + put.ProcessState.SystemTime()
		}
		var kuboCID string
		storeInKubo := func() {
			kuboCID = kubos[0].run(b, "add", "-Q", "--raw-leaves", "--chunker", "size-1048576", filePath)
		}
		storing.run(storeInValise, storeInKubo)

		// Read it through the second node, which must fetch it from the first.
		readFromValise := func() {
			download(b, http.DefaultClient, cluster.Host(1).Config().Listen.Files, stored.Link, size)
		}
		readFromKubo := func() {
			gateway := fmt.Sprint("127.0.0.1:", kubos[1].port+1)
			download(b, http.DefaultClient, gateway, "http://kubo/ipfs/"+kuboCID, size)
		}
		coldRead.run(readFromValise, readFromKubo)
	}

	storing.report(b, "store")
	coldRead.report(b, "cold")
	b.ReportMetric(cpuUsed.Seconds()/float64(b.N), "store-cpu-s")
	b.ReportMetric(float64(diskCopyTime)/float64(storing.valise), "store-of-disk")
}

// copyToDisk returns the time needed to copy a file and sync the copy.
func copyToDisk(b *testing.B, name string) time.Duration {
	syscall.Sync()
	start := time.Now()
	_, err := proctest.Output(exec.Command("dd", "if="+name, "of="+name+".copy", "bs=1M", "conv=fdatasync", "status=none"))
	must.OK(b, err)
	return time.Since(start) // Keep the copy, because freeing its cached pages would speed up the next writer.
}

// BenchmarkSpeedSmallFiles stores 1,000 files of 100 KiB. Valise receives one request per file, over 16 connections,
// and Kubo adds them as one directory.
func BenchmarkSpeedSmallFiles(b *testing.B) {
	const files, size, connections = 1000, 100 << 10, 16
	ctx, cluster, user, kubos := startWithKubo(b)
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}

	var storing comparison
	totalCPU := func() time.Duration { return cpuTime(b, cluster, 0) + cpuTime(b, cluster, 1) }
	before := totalCPU()
	for round := 0; b.Loop(); round++ {
		dir, contents := b.TempDir(), make([][]byte, files)
		for i := range contents {
			contents[i] = clustertest.RandomBytes(size)
			must.OK(b, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), contents[i], 0o600))
		}

		storeInValise := func() {
			clustertest.InParallel(b, files, connections, func(i int) error {
				target := fmt.Sprintf("http://%s/api/v1/files?name=%d-%d", cluster.Host(0).Config().Listen.App, round, i)
				return putOverHTTP(ctx, client, user, target, contents[i])
			})
		}
		storeInKubo := func() { kubos[0].run(b, "add", "-Q", "-r", dir) }
		storing.run(storeInValise, storeInKubo)
	}

	storing.report(b, "store")
	clustertest.Sleep(ctx, 2*time.Second) // include the CPU time of deferred work
	b.ReportMetric((totalCPU()-before).Seconds()/float64(b.N), "store-cpu-s")
}

// BenchmarkSpeedSmallFilesCopied is like BenchmarkSpeedSmallFiles, but uses "valise cp -r".
func BenchmarkSpeedSmallFilesCopied(b *testing.B) {
	ctx, cluster, user, kubos := startWithKubo(b)
	client := cluster.DriveClient(b, ctx, user)
	var storing comparison
	for b.Loop() {
		dir := clustertest.RandomFolder(b, 1000, 100<<10)
		upload := proctest.UserCommand(b, cluster.Binary, client, "cp", "-r", dir, "drive:")
		storing.run(func() { must.OK(b, upload.Run()) }, func() { kubos[0].run(b, "add", "-Q", "-r", dir) })
	}
	storing.report(b, "store")
}

// putOverHTTP uploads content to the target URL as the user.
func putOverHTTP(ctx context.Context, client *http.Client, user testnet.User, target string, content []byte) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, target, bytes.NewReader(content))
	if err != nil {
		return err
	}
	r.SetBasicAuth(user.Address, user.Password)
	resp, err := client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode/100 != 2 {
		return errors.Join(err, fmt.Errorf("%s: %s", resp.Status, body))
	}
	return nil
}
