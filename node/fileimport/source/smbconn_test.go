package source

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestRequestEndsOnlyIfTheServerIsSilent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer server.Close()
		s := &session{watchedConn: watch(client)}
		go io.Copy(io.Discard, s)
		time.Sleep(2 * smbTimeout) // an idle connection stays

		c := &connection{current: s}
		must.OK(t, c.do(t.Context(), func(ctx context.Context, _ *session) error {
			for range 5 { // the responses to earlier requests
				time.Sleep(smbTimeout / 2)
				must.Value[int](t)(server.Write([]byte{0}))
			}
			start := time.Now()
			<-ctx.Done()
			if waited := time.Since(start); waited != smbTimeout {
				t.Errorf("the request ended %v after the last data", waited)
			}
			return nil
		}))
	})
}
