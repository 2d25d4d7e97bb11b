package instance

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
)

// isOwnConnection reports whether this user owns the other end of a loopback connection. The secret is not enough on
// Linux, where everyone can read it in the browser's command line.
func isOwnConnection(conn net.Conn) bool {
	sockets, err := os.Open("/proc/net/tcp")
	if err != nil {
		return false
	}
	defer sockets.Close()

	const localField, remoteField, userField, inodeField = 1, 2, 7, 9 // see proc_net_tcp in the kernel's documentation
	peer, server := procAddress(conn.RemoteAddr()), procAddress(conn.LocalAddr())
	for lines := bufio.NewScanner(sockets); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) > inodeField && fields[localField] == peer && fields[remoteField] == server {
			isOpen := fields[inodeField] != "0" // a closed socket may be listed as root's
			return isOpen && fields[userField] == strconv.Itoa(os.Getuid())
		}
	}
	return false
}

func procAddress(address net.Addr) string {
	tcp := address.(*net.TCPAddr)
	return fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(tcp.IP.To4()), tcp.Port)
}
