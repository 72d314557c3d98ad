package main

import (
	"bufio"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/olric-data/olric/config"
)

// Shorter than the agent's own limit, so that it gets the cause.
const pingTimeout = 4 * time.Second

// serveReadiness answers the agent's probes on OLRIC_READY_PORT, if that is set: /live as long as the process runs,
// and /ready if it serves clients.
func serveReadiness(c *config.Config) {
	port := os.Getenv("OLRIC_READY_PORT")
	if port == "" {
		return
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(c.BindAddr, port))
	if err != nil {
		log.Fatalf("[ERROR] Cannot listen for probes: %v", err)
	}
	address := net.JoinHostPort(c.BindAddr, strconv.Itoa(c.BindPort))
	routes := http.NewServeMux()
	routes.HandleFunc("/live", func(http.ResponseWriter, *http.Request) {})
	routes.HandleFunc("/ready", func(w http.ResponseWriter, _ *http.Request) {
		if err := ping(address); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Handler: routes, ReadTimeout: pingTimeout}
	go func() { log.Fatalf("[ERROR] Cannot answer probes: %v", server.Serve(listener)) }()
}

// ping asks as a client does. Olric rejects every command until it has a routing table and its quorum of members.
func ping(address string) error {
	connection, err := net.DialTimeout("tcp", address, pingTimeout)
	if err != nil {
		return err
	}
	defer connection.Close()
	if err := connection.SetDeadline(time.Now().Add(pingTimeout)); err != nil {
		return err
	}
	if _, err := connection.Write([]byte("*1\r\n$4\r\nPING\r\n")); err != nil {
		return err
	}
	reply, err := bufio.NewReader(connection).ReadString('\n')
	if err != nil {
		return err
	}
	if reply = strings.TrimSpace(reply); reply != "+PONG" {
		return fmt.Errorf("PING was answered with %q", reply)
	}
	return nil
}
