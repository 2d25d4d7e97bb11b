package node

// maxSize returns the limit of the scanner that is in use.
func (c *ScanConfig) maxSize() int64 {
	if c.ICAP != "" {
		return int64(c.ICAPMaxSize)
	}
	return 25 << 20 // as in Debian's clamd.conf
}
