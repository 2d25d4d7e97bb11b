package langdetect

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// BenchmarkLanguageDetection reports how often the language is right and wrong. VALISE_LANGUAGE_TEXTS names a folder with
// a file TAG.txt for each language, supported or not, that has one text on each line.
func BenchmarkLanguageDetection(b *testing.B) {
	files, _ := filepath.Glob(filepath.Join(os.Getenv("VALISE_LANGUAGE_TEXTS"), "*.txt"))
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			b.Fatal(err)
		}
		texts := strings.Split(strings.TrimSpace(string(data)), "\n")
		want := strings.TrimSuffix(filepath.Base(file), ".txt")
		b.Run(want, func(b *testing.B) {
			var results map[string]int
			for b.Loop() {
				results = map[string]int{}
				for _, text := range texts {
					results[Of(text).Language]++
				}
			}
			percent := func(n int) float64 { return 100 * float64(n) / float64(len(texts)) }
			b.ReportMetric(percent(results[want]), "%right")
			b.ReportMetric(percent(len(texts)-results[want]-results[""]), "%wrong")
		})
	}
}
