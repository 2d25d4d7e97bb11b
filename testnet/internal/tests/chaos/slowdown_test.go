//go:build long && !race

package chaos

const slowdown = 1
