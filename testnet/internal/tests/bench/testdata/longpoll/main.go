// Longpoll is the baseline of BenchmarkCompany. A PUT wakes all waiting requests.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
)

func main() {
	change := `{"cursor":"c","changes":[{"id":"a"}],"contents":[{"data":"` + strings.Repeat("A", 5900) + `"}]}`
	var changed atomic.Pointer[chan struct{}]
	changed.Store(new(make(chan struct{})))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(l.Addr())
	log.Fatal(http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut:
			close(*changed.Swap(new(make(chan struct{}))))
			io.WriteString(w, `{"id":"a"}`)
		case r.FormValue("wait") == "":
			io.WriteString(w, `{"cursor":"c"}`)
		default:
			<-*changed.Load()
			io.WriteString(w, change)
		}
	})))
}
