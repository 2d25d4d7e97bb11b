// Write writes the icon of the Windows installer to standard output.
package main

import (
	"log"
	"os"

	"github.com/valise-mail/valise/cmd/valise-desktop/internal/icon"
)

func main() {
	if _, err := os.Stdout.Write(icon.ICO(icon.None, 16, 24, 32, 48, 256)); err != nil {
		log.Fatal(err)
	}
}
