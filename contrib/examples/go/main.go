// A web application that finishes open requests before it stops.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello") })
	http.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	server := &http.Server{ReadHeaderTimeout: 5 * time.Second}

	stopping, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer cancel()
	listener, err := listen()
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		<-stopping.Done()
		listener.Close()
	}()
	log.Printf("hello listens on %s", listener.Addr())
	if err := server.Serve(listener); stopping.Err() == nil {
		log.Fatal(err)
	}
	// Let the connections that were just accepted send their requests.
	time.Sleep(100 * time.Millisecond)
	// Shutdown closes idle connections, and waits for open requests.
	if err := server.Shutdown(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func listen() (net.Listener, error) {
	// With `socket: true` the port is already open, as descriptor 3.
	if os.Getenv("LISTEN_FDS") != "" {
		return net.FileListener(os.NewFile(3, "socket"))
	}
	return net.Listen("tcp", net.JoinHostPort(os.Getenv("HOST"), os.Getenv("PORT")))
}
