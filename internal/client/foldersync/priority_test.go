package foldersync

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestFirstVideoOfACopyYieldsToADocument(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var way rightOfWay
		video, document := way.take(50<<20), way.take(2<<20)
		time.AfterFunc(time.Second, func() { way.release(document) })
		for i, step := range []struct {
			save *runningSave
			wait time.Duration
		}{{video, 0}, {document, 0}, {video, time.Second}, {video, 0}, {nil, 4 * time.Second}, {nil, 0}} {
			began := time.Now()
			if way.yield(step.save); time.Since(began) != step.wait {
				t.Errorf("step %d waited for %v, want %v", i, time.Since(began), step.wait)
			}
		}
	})
}
