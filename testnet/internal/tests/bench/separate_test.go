//go:build long && external

package bench

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"os/exec"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// BenchmarkSpeedSeparateUploads sends 1,000 files of 100 KiB to Valise, Kubo and MinIO in turn, each file in its own request,
// over 16 connections. Only Valise authenticates the requests, encrypts the files and creates links.
func BenchmarkSpeedSeparateUploads(b *testing.B) {
	const files, size, connections = 1000, 100 << 10, 16
	bucket := startMinIO(b)
	ctx, cluster, user, kubos := startWithKubo(b)
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}

	var inValise, inKubo, inMinIO time.Duration
	for round := 0; b.Loop(); round++ {
		contents := make([][]byte, files)
		for i := range contents {
			contents[i] = clustertest.RandomBytes(size)
		}
		timeUploads := func(upload func(name string, content []byte) error) time.Duration {
			return timeAfterSync(func() {
				clustertest.InParallel(b, files, connections, func(i int) error { return upload(fmt.Sprint(round, "-", i), contents[i]) })
			})
		}

		inKubo += timeUploads(func(name string, content []byte) error { return kubos[0].add(ctx, client, name, content) })
		inMinIO += timeUploads(func(name string, content []byte) error {
			return send(ctx, client, http.MethodPut, bucket+"/"+name, "application/octet-stream", content)
		})
		inValise += timeUploads(func(name string, content []byte) error {
			return putOverHTTP(ctx, client, user, "http://"+cluster.Host(0).Config().Listen.App+"/api/v1/files?name="+name, content)
		})
	}
	b.ReportMetric(inValise.Seconds()/float64(b.N), "store-s")
	b.ReportMetric(float64(inKubo)/float64(inValise), "store-of-kubo")
	b.ReportMetric(float64(inMinIO)/float64(inValise), "store-of-minio")
}

// startMinIO starts MinIO with one drive, and returns the URL of a bucket that accepts anonymous uploads.
func startMinIO(b *testing.B) (bucket string) {
	program, err := exec.LookPath("minio")
	if err != nil {
		b.Skip(err)
	}
	addr := daemon.FreeAddr(b)
	daemon.Serve(b, []string{addr}, "env", "MINIO_ROOT_USER=root", "MINIO_ROOT_PASSWORD=benchmark", "MINIO_UPDATE=off",
		"MINIO_BROWSER=off", "MINIO_CI_CD=1", program, "server", "--quiet", "--address", addr, b.TempDir())

	signedPut := func(url, body string) {
		_, err := proctest.Output(exec.Command("curl", "--silent", "--fail-with-body", "--retry", "10", "--request", "PUT",
			"--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "root:benchmark", "--data-binary", body, url,
			"--header", "Content-Type: application/json", "--header", fmt.Sprintf("X-Amz-Content-Sha256: %x", sha256.Sum256([]byte(body)))))
		must.OK(b, err)
	}
	bucket = "http://" + addr + "/files"
	signedPut(bucket, "")
	signedPut(bucket+"?policy=", `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::files/*"}]}`)
	return bucket
}

// add stores and pins one file through Kubo's HTTP API.
func (k *kubo) add(ctx context.Context, client *http.Client, name string, content []byte) error {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	part, err := form.CreateFormFile("file", name)
	if err != nil {
		return err
	}
	_, _ = part.Write(content) // a buffer cannot fail
	_ = form.Close()
	url := fmt.Sprintf("http://127.0.0.1:%d/api/v0/add?raw-leaves=true", k.port)
	return send(ctx, client, http.MethodPost, url, form.FormDataContentType(), body.Bytes())
}

func send(ctx context.Context, client *http.Client, method, url, contentType string, body []byte) error {
	r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", contentType)
	resp, err := client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	reply, err := io.ReadAll(resp.Body)
	if streamErr := resp.Trailer.Get("X-Stream-Error"); resp.StatusCode != http.StatusOK || streamErr != "" {
		return fmt.Errorf("%s %s: %s %s %s", method, url, resp.Status, reply, streamErr)
	}
	return err
}
