//go:build external

package sync

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/apptest"
)

// Sync works with real editors, build tools and file systems.
//
// Expected files are written as an outline: "a!=5 d/ d/b=2" means a conflict copy of the file a that contains 5, a
// folder d, and a file d/b that contains 2. In each case, client and peer sync one folder that starts as
// "a=1 d/ d/b=2" (startFiles).
func TestSyncWithThirdPartyPrograms(t *testing.T) {
	t.Parallel()
	runWithTwoClients(t, map[string]func(t *testing.T, client, peer *syncClient){
		// exFAT is case-insensitive, has no file modes, and stores coarse timestamps.
		"onto exFAT": func(t *testing.T, client, _ *syncClient) {
			disk := t.TempDir()
			client.sh("truncate -s 64M ../image; mkfs.exfat ../image; mount -t exfat-fuse -o loop ../image '" + disk +
				"'; chmod +x a")
			t.Cleanup(func() { must.OK(t, unix.Unmount(disk, unix.MNT_DETACH)) })
			usbStick := newSyncClient(t, client.drive, client.folder.Path, disk).start()
			expectBoth(client, usbStick, startFiles)

			client.sh("mv a A; mv d D")
			expectBoth(client, usbStick, "A=1 D/ D/b=2")
			usbStick.sh("echo 3 >A; mv d e")
			expectBoth(client, usbStick, "A=3 e/ e/b=2")

			// A forbidden name gets a substitute, which is translated back only for that file.
			client.sh("test -x A; rm -r e; mkdir 'q:'; echo 4 >'q:/what?'")
			usbStick.waitForFiles("A=3 q：/ q：/what？=4")
			usbStick.sh("echo 5 >q：/what？; echo 6 >q：/typed？")
			client.waitForFiles("A=3 q:/ q:/typed？=6 q:/what?=5")
			usbStick.sh("mv q：/what？ .")
			client.waitForFiles("A=3 q:/ q:/typed？=6 what?=5")
			client.sh("echo 7 >what？")
			usbStick.waitForFiles("A=3 q：/ q：/typed？=6 what？ (c76224f6)=5 what？=7")
			usbStick.resync(func() { client.save("rm -r q:") })
			usbStick.waitForFiles("A=3 what？ (c76224f6)=5 what？=7")
			client.waitForFiles("A=3 what?=5 what？=7")
		},

		"vim": func(t *testing.T, client, peer *syncClient) {
			// With backupcopy=yes vim overwrites the file, and with "no" it replaces it. Each save must add one
			// version.
			for _, mode := range []string{"yes", "no"} {
				client.sh("vim.tiny -e -s -N -u NONE -c 'set writebackup backupskip= backupcopy=" + mode + "' -c 's/.*/" +
					mode + "/' -c wq a")
				expectBoth(client, peer, "a="+mode+" d/ d/b=2")
			}
			if e := client.entry("a"); e.Version != 3 {
				t.Errorf("after two saves: got %+v, want version 3", e)
			}
		},

		"LibreOffice": func(t *testing.T, client, peer *syncClient) {
			client.sh(`printf %s '{\rtf1 first}' >plan.rtf`)
			office := apptest.StartLibreOffice(t)
			// office sends a command to LibreOffice, and expects the given reply.
			office("open file://"+client.dir+"/plan.rtf", "first")
			office("save mine", "done")
			peer.waitUntil(func() string { return peer.sh("grep -q mine plan.rtf || echo the save is not here") })

			// A remote change is not applied until the document is closed.
			peer.sh(`printf %s '{\rtf1 theirs}' >plan.rtf`)
			client.waitForMessage("is open in a program on this computer")
			office("close", "done")
			expectBoth(client, peer, startFiles+` plan.rtf={\rtf1 theirs}`)
			if client.entry("plan.rtf").Version != 3 {
				t.Errorf("got %+v, want version 3", client.entry("plan.rtf"))
			}
		},

		"git and a compiler": func(t *testing.T, client, peer *syncClient) {
			// Build and commit three versions of a program that prints its version, and check out the second.
			client.sh(`git init -q; for i in 1 2 3; do
				echo "int puts(const char *); int main() { puts(\"$i\"); }" >main.c; cc main.c -o main
				git add a d main.c main; git -c user.name=desk -c user.email=you@example.org commit -qm $i
			done; git gc -q; git checkout -q HEAD~`)
			waitConverged(client, peer)
			if got := peer.sh("git fsck; git diff --stat HEAD; ./main"); got != "2" {
				t.Errorf("got %q, want a clean repository and the output 2", got)
			}
		},

		"rsync": func(t *testing.T, client, peer *syncClient) {
			client.sh("mkdir -p ../new/e; echo 3 >../new/e/c; rsync -a --delete ../new/ d; echo 44 >../new/e/c; " +
				"rsync -a --inplace ../new/ d")
			expectBoth(client, peer, "a=1 d/ d/e/ d/e/c=44")
		},
	})
}
