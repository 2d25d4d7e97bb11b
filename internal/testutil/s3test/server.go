// Package s3test runs SeaweedFS on loopback, behind a proxy that injects faults. Tests that use it need the build tag
// external. A server takes about 15 seconds to start, so subtests should share one and create a bucket each.
package s3test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/valise-mail/valise/internal/netio/freeport"
)

// The credentials and the region of every test server.
const (
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
	Region    = "us-east-1"
)

const identities = `{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List", "Tagging"],
	"credentials": [{"accessKey": "` + AccessKey + `", "secretKey": "` + SecretKey + `"}]}]}`

// A Server is a running SeaweedFS.
type Server struct {
	Endpoint string        // bypasses the proxies, for benchmarks
	Client   *minio.Client // bypasses the proxies
	buckets  atomic.Int64
}

// Start starts a server, waits until it stores objects, and stops it when the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	binary := os.Getenv("VALISE_SEAWEEDFS")
	if binary == "" {
		t.Fatal("VALISE_SEAWEEDFS is not set; run the test through scripts/install-test-tools.sh")
	}
	dir := t.TempDir()
	ip := freeport.Localhost // SeaweedFS names sockets in /tmp after its ports, so two servers must not share a port
	base, err := freeport.ListenBase()
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600))
	log, err := os.Create(filepath.Join(dir, "log"))
	check(t, err)
	defer log.Close()

	cmd := exec.Command(binary, "-logtostderr", "server", "-dir=.", "-ip="+ip, "-ip.bind="+ip,
		"-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=1024",
		"-volume.max=1000", "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock",
		"-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock")
	for i, service := range []string{"s3", "master", "volume", "filer"} {
		cmd.Args = append(cmd.Args,
			fmt.Sprintf("-%s.port=%d", service, base+2*i), fmt.Sprintf("-%s.port.grpc=%d", service, base+2*i+1))
		t.Cleanup(func() { os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", service, base+2*i+1)) })
	}
	cmd.Dir = dir
	cmd.Env = []string{"HOME=" + dir, "TMPDIR=" + dir, "WEED_MASTER_VOLUME_GROWTH_COPY_1=1"}
	cmd.Stderr = log
	check(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})

	host := fmt.Sprintf("%s:%d", ip, base)
	creds := credentials.NewStaticV4(AccessKey, SecretKey, "")
	client, err := minio.New(host, &minio.Options{Creds: creds, Region: Region})
	check(t, err)
	s := &Server{Endpoint: "http://" + host, Client: client}
	// For about 15 seconds after its start, the server delays uploads to all buckets but the first.
	for _, bucket := range []string{"ready-1", "ready-2"} {
		if err := s.waitUntilReady(t.Context(), bucket); err != nil {
			output, _ := os.ReadFile(log.Name())
			t.Fatalf("start SeaweedFS: %v\n%s", err, output)
		}
	}
	return s
}

func (s *Server) waitUntilReady(ctx context.Context, bucket string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		s.Client.MakeBucket(ctx, bucket, minio.MakeBucketOptions{}) // fails if an earlier attempt created it
		_, err := s.Client.PutObject(ctx, bucket, "probe", strings.NewReader("x"), 1, minio.PutObjectOptions{})
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// NewBucket creates an empty bucket with its own proxy.
func (s *Server) NewBucket(t testing.TB) *Bucket {
	t.Helper()
	return s.newBucket(t, minio.MakeBucketOptions{})
}

// NewVersionedBucket creates a bucket that keeps deleted and overwritten versions.
func (s *Server) NewVersionedBucket(t testing.TB) *Bucket {
	t.Helper()
	b := s.NewBucket(t)
	check(t, s.Client.EnableVersioning(t.Context(), b.Name))
	return b
}

// NewLockedBucket creates a versioned bucket that locks each new object for a day, in compliance mode.
func (s *Server) NewLockedBucket(t testing.TB) *Bucket {
	t.Helper()
	b := s.newBucket(t, minio.MakeBucketOptions{ObjectLocking: true})
	check(t, s.Client.SetObjectLockConfig(t.Context(), b.Name, new(minio.Compliance), new(uint(1)), new(minio.Days)))
	return b
}

func (s *Server) newBucket(t testing.TB, options minio.MakeBucketOptions) *Bucket {
	t.Helper()
	name := fmt.Sprint("bucket-", s.buckets.Add(1))
	check(t, s.Client.MakeBucket(t.Context(), name, options))
	return startProxy(t, name, s.Client.EndpointURL().Host)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
