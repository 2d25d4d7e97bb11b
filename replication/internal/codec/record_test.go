package codec

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

type recordV1 struct {
	Unknown
	Name string `cbor:"1,keyasint,omitempty"`
	Size int64  `cbor:"2,keyasint,omitempty"`
}

type recordV2 struct {
	Name  string   `cbor:"1,keyasint,omitempty"`
	Size  int64    `cbor:"2,keyasint,omitempty"`
	Tags  []string `cbor:"3,keyasint,omitempty"`
	Note  string   `cbor:"40,keyasint,omitempty"`
	Inner struct {
		A int `cbor:"1,keyasint,omitempty"`
	} `cbor:"5,keyasint,omitempty"`
}

type versionedRecord struct {
	Version uint64 `cbor:"0,keyasint,omitempty"`
	Name    string `cbor:"1,keyasint,omitempty"`
}

// An old release can decode, change and encode a newer record without losing its new fields.
func TestUnknownFieldsSurvive(t *testing.T) {
	t.Parallel()
	want := recordV2{Name: "a", Size: 7, Tags: []string{"x", "y"}, Note: "later"}
	want.Inner.A = 3
	data := must(Marshal(want))
	var old recordV1
	if err := Unmarshal(data, &old); err != nil {
		t.Fatal(err)
	}

	old.Size, want.Size = 8, 8
	for _, v := range []any{old, &old} {
		data = must(Marshal(v))
		var got recordV2
		if err := Unmarshal(data, &got); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%T: %s", v, diff)
		}
	}

	// A field that this program knows and clears stays cleared.
	old.Size = 0
	var got recordV2
	if err := Unmarshal(must(Marshal(old)), &got); err != nil || got.Size != 0 || got.Note != "later" {
		t.Errorf("got %+v, %v, want Size cleared and Note kept", got, err)
	}

	// Unknown fields from an earlier decode do not leak into the next.
	if err := Unmarshal(must(Marshal(recordV1{Name: "b"})), &old); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(must(Marshal(recordV1{Name: "b", Size: old.Size})), must(Marshal(old))); diff != "" {
		t.Error(diff)
	}
}

func TestHigherVersionIsRejected(t *testing.T) {
	t.Parallel()
	tests := map[string]any{
		"with a version field":    &versionedRecord{},
		"without a version field": &recordV1{},
	}
	for name, v := range tests {
		data := must(Marshal(versionedRecord{Version: 1, Name: "a"}))
		if err := Unmarshal(data, v); !errors.Is(err, ErrNewerVersion) {
			t.Errorf("%s: got %v, want ErrNewerVersion", name, err)
		}
	}
	var current versionedRecord
	if err := Unmarshal(must(Marshal(versionedRecord{Name: "a"})), &current); err != nil {
		t.Error(err)
	}
	// Key 0 is found even if it is not first.
	unsorted := []byte{0xa2, 0x01, 0x61, 'a', 0x00, 0x05} // CBOR {1: "a", 0: 5}
	if err := Unmarshal(unsorted, &recordV1{}); !errors.Is(err, ErrNewerVersion) {
		t.Errorf("unsorted keys: got %v, want ErrNewerVersion", err)
	}
}

func TestVersionIsCheckedInRecordsOfAnySize(t *testing.T) {
	t.Parallel()
	for _, size := range []int{23, 24, 256} {
		var fields []reflect.StructField
		values := map[int]int{}
		for key := range size {
			tag := reflect.StructTag(fmt.Sprintf(`cbor:"%d,keyasint"`, key))
			fields = append(fields, reflect.StructField{Name: fmt.Sprint("F", key), Type: reflect.TypeFor[int](), Tag: tag})
			values[key] = 1
		}
		record := reflect.New(reflect.StructOf(fields)).Interface()
		if err := Unmarshal(must(Marshal(values)), record); !errors.Is(err, ErrNewerVersion) {
			t.Errorf("%d fields: got %v, want ErrNewerVersion", size, err)
		}
	}
}

func TestVersionIsCheckedInAnyEncoding(t *testing.T) {
	t.Parallel()
	for name, data := range map[string]string{
		"version last":         "\xa2\x01\x61a\x00\x05",
		"after a changed type": "\xa2\x01\x07\x00\x05",
		"key in two bytes":     "\xa1\x18\x00\x05",
		"tagged":               "\xd9\xd9\xf7\xa1\x00\x05",
	} {
		if err := Unmarshal([]byte(data), &versionedRecord{}); !errors.Is(err, ErrNewerVersion) {
			t.Errorf("%s: got %v, want ErrNewerVersion", name, err)
		}
	}
}

func FuzzUnmarshal(f *testing.F) {
	f.Add(must(Marshal(recordV2{Name: "a", Size: 7, Tags: []string{"x"}, Note: "n"})))
	f.Add(must(Marshal(versionedRecord{Version: 9})))
	f.Fuzz(func(t *testing.T, data []byte) {
		var v recordV1
		if Unmarshal(data, &v) != nil {
			return
		}
		again, err := Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		var w recordV1
		if err := Unmarshal(again, &w); err != nil {
			t.Fatalf("%x: %v", again, err)
		}
		if diff := cmp.Diff(v, w, cmp.AllowUnexported(Unknown{}), cmpopts.EquateEmpty()); diff != "" {
			t.Fatal(diff)
		}
	})
}
