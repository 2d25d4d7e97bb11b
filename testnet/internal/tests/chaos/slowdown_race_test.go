//go:build long && race

package chaos

const slowdown = 3 // filling a new node takes over a minute with the race detector
