// Command olric-server is Olric as a node runs it: the server and configuration file of the original command, plus
// what makes the nodes of a cluster one Olric for as long as they live. The environment has three settings:
//
//	OLRIC_SERVER_CONFIG  the configuration file
//	OLRIC_PEERS          names or addresses of all nodes, separated by commas; this node may be among them
//	OLRIC_SECRET_FILE    64 hex digits, the key of all gossip: who lacks it cannot join
package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/olric-data/olric"
	"github.com/olric-data/olric/config"
)

const (
	// Nodes are a mesh apart, not a continent: who has not answered by now is down.
	dialTimeout = 2 * time.Second
	// How long a split goes unnoticed.
	lookInterval = 10 * time.Second
)

func main() {
	path := os.Getenv("OLRIC_SERVER_CONFIG")
	c, err := config.Load(path)
	if err != nil {
		log.Fatalf("[ERROR] Cannot load the configuration file %q: %v", path, err)
	}
	if path := os.Getenv("OLRIC_SECRET_FILE"); path != "" {
		if c.MemberlistConfig.SecretKey, err = readSecret(path); err != nil {
			log.Fatalf("[ERROR] Cannot use the gossip key: %v", err)
		}
	}
	var db *olric.Olric
	if names := os.Getenv("OLRIC_PEERS"); names != "" {
		p := &peers{names: strings.Split(names, ","), config: c.MemberlistConfig, log: c.Logger}
		c.ServiceDiscovery = map[string]any{"plugin": p}
		c.Started = func() { go p.watch(db.NewEmbeddedClient()) }
	}
	if db, err = olric.New(c); err != nil {
		log.Fatalf("[ERROR] Cannot set up Olric: %v", err)
	}
	serveReadiness(c)

	stopped := make(chan error, 1)
	go func() {
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
		c.Logger.Printf("[INFO] Leaving the cluster: %v", <-signals)
		stopped <- db.Shutdown(context.Background())
	}()
	if err := db.Start(); err != nil {
		log.Fatalf("[ERROR] Cannot run Olric: %v", err)
	}
	// Start returns as soon as the listener is closed, which is not the last thing that a shutdown does.
	if err := <-stopped; err != nil {
		log.Fatalf("[ERROR] Cannot leave the cluster in good order: %v", err)
	}
}

func readSecret(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	// The decoder's own errors quote what they dislike, and this is a secret.
	key, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil || len(key) != 32 {
		return nil, fmt.Errorf("%s does not hold 64 hex digits", path)
	}
	return key, nil
}

// peers finds the other nodes by name. Olric asks it once, when it starts; after that, watch goes on asking.
type peers struct {
	names  []string
	config *memberlist.Config
	log    *log.Logger
}

func (p *peers) Initialize() error              { return nil }
func (p *peers) SetConfig(map[string]any) error { return nil }
func (p *peers) SetLogger(*log.Logger)          {}
func (p *peers) Register() error                { return nil }
func (p *peers) Deregister() error              { return nil }
func (p *peers) Close() error                   { return nil }

// DiscoverPeers never fails, and an empty answer makes Olric start alone at once. Own gossip is already being served
// here, so of two nodes that start at the same moment at least one sees the other.
func (p *peers) DiscoverPeers() ([]string, error) {
	return p.answering(nil), nil
}

// answering gives the gossip addresses of the nodes that accept connections, without this one and those in `except`.
// Memberlist would try them one after another, and wait ten seconds for each that is down.
func (p *peers) answering(except []string) []string {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	var hosts []string
	for _, name := range p.names {
		found, err := net.DefaultResolver.LookupHost(ctx, name)
		if err != nil {
			p.log.Printf("[WARN] Cannot look up the other nodes: %v", err)
		}
		hosts = append(hosts, found...)
	}
	slices.Sort(hosts)
	hosts = slices.DeleteFunc(slices.Compact(hosts), func(host string) bool {
		return host == p.config.BindAddr || slices.Contains(except, host)
	})

	answers := make(chan string)
	for _, host := range hosts {
		go func() {
			address := net.JoinHostPort(host, strconv.Itoa(p.config.BindPort))
			connection, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err != nil {
				answers <- ""
				return
			}
			connection.Close()
			answers <- address
		}()
	}
	var answering []string
	for range hosts {
		if address := <-answers; address != "" {
			answering = append(answering, address)
		}
	}
	return answering
}

// watch joins what fell apart. Memberlist forgets who was out of reach for a while, and never looks for them again.
func (p *peers) watch(client *olric.EmbeddedClient) {
	for range time.Tick(lookInterval) {
		members, err := client.Members(context.Background())
		if err != nil {
			continue
		}
		var known []string
		for _, member := range members {
			host, _, _ := net.SplitHostPort(member.Name)
			known = append(known, host)
		}
		if strangers := p.answering(known); len(strangers) > 0 {
			p.log.Printf("[WARN] Nodes that are up but no members here, joining them: %v", strangers)
			if err := p.introduce(strangers); err != nil {
				p.log.Printf("[WARN] Cannot join them: %v", err)
			}
		}
	}
}

// introduce makes members of this half and of that of the strangers known to each other. Olric keeps its memberlist to
// itself, so a second one speaks for this node: under the same name, address and metadata, and only for a moment.
func (p *peers) introduce(strangers []string) error {
	c := *p.config
	c.Transport = outgoing{new(memberlist.NetTransport)}
	c.AdvertiseAddr = c.BindAddr
	c.Events = nil
	c.TCPTimeout = dialTimeout
	// It exchanges states when told to, and judges nobody.
	c.ProbeInterval, c.PushPullInterval, c.GossipInterval = time.Hour, 0, 0
	messenger, err := memberlist.Create(&c)
	if err != nil {
		return err
	}
	defer messenger.Shutdown()
	// Who was declared dead must hear of it and object before others believe that it lives: hence three rounds. The
	// last word is for this node's own memberlist, which has to know what was said in its name.
	self := net.JoinHostPort(c.BindAddr, strconv.Itoa(c.BindPort))
	for range 3 {
		if _, err := messenger.Join(strangers); err != nil {
			return err
		}
		if _, err := messenger.Join([]string{self}); err != nil {
			return err
		}
	}
	return nil
}

// outgoing is a transport that listens nowhere and sends no packets.
type outgoing struct{ *memberlist.NetTransport }

func (outgoing) WriteToAddress([]byte, memberlist.Address) (time.Time, error) { return time.Now(), nil }
