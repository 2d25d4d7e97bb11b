//go:build linux || windows

package localfs

// wake signals a Watcher's Ready channel without blocking.
func wake(ready chan<- struct{}) {
	select {
	case ready <- struct{}{}:
	default:
	}
}
