package cborfields

import (
	"testing"

	"github.com/fxamacker/cbor/v2"
)

func FuzzVersionAgreesWithTheDecoder(f *testing.F) {
	f.Add([]byte("\xa1\x00\x19\x01\x00"))                         // {0: 256}
	f.Add([]byte("\xb8\x01\x18\x00\x05"))                         // {0: 5}, with long heads
	f.Add([]byte("\xa1\x01\xa1\x00\x07"))                         // {1: {0: 7}}
	f.Add([]byte("\xa2\x01\x82\xa1\x00\x07\x42\x00\x09\x00\x05")) // {1: [{0: 7}, h'0009'], 0: 5}
	f.Add([]byte("\xa2\x01\x5b\xff\xff\xff\xff\xff\xff\xff\xff")) // truncated
	decoder, err := cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden,
	}.DecMode()
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		got := Version(data)
		var fields map[any]any
		if decoder.Unmarshal(data, &fields) != nil {
			return
		}
		if want, _ := fields[uint64(0)].(uint64); got != want {
			t.Errorf("%x: got version %d, want %d", data, got, want)
		}
	})
}
