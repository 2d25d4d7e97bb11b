package coalesce

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestItemsThatWaitFormBoundedBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		batches := make(chan []int64)
		g := Group[int64]{Run: func(items []int64) { batches <- items }, Workers: 1, MaxItems: 3, MaxBytes: 20}
		var returned atomic.Int64
		for _, size := range []int64{1, 2, 3, 4, 5, 6, 30, 7} {
			go func() {
				g.Do(size, size)
				returned.Add(1)
			}()
			synctest.Wait()
		}

		var processed int64
		for _, want := range []string{"[1]", "[2 3 4]", "[5 6]", "[30]", "[7]"} {
			batch := <-batches
			processed += int64(len(batch))
			synctest.Wait()
			if fmt.Sprint(batch) != want || returned.Load() != processed {
				t.Errorf("got %v and %d returned calls, want %s and %d", batch, returned.Load(), want, processed)
			}
		}
	})
}
