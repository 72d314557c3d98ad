package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
	"time"

	"github.com/miekg/dns"
)

// Shorter than the agent's own limit, so that it gets the cause.
const queryTimeout = 4 * time.Second

// serveReadiness answers /ready on the port, if there is one. CoreDNS's own `ready` only says that its plugins have started.
func serveReadiness(address, port string) {
	if port == "" {
		return
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(address, port))
	if err != nil {
		log.Fatalf("[ERROR] Cannot listen for probes: %v", err)
	}
	routes := http.NewServeMux()
	routes.HandleFunc("/ready", func(w http.ResponseWriter, _ *http.Request) {
		if err := query(net.JoinHostPort(address, "53")); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Handler: routes, ReadTimeout: queryTimeout}
	go func() { log.Fatalf("[ERROR] Cannot answer probes: %v", server.Serve(listener)) }()
}

// query asks as a client does, for a record that depends on no other machine.
func query(server string) error {
	client := dns.Client{Timeout: queryTimeout}
	reply, _, err := client.Exchange(new(dns.Msg).SetQuestion("orama.internal.", dns.TypeSOA), server)
	if err == nil && len(reply.Answer) == 0 {
		return fmt.Errorf("the zone orama.internal is not served: %s", dns.RcodeToString[reply.Rcode])
	}
	return err
}
