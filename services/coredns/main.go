// Command coredns is CoreDNS with the plugins that a node needs: plain DNS from files, hosts and upstreams, with
// caching, health and metrics. Left out are the plugins for clouds and orchestrators, and `on`, which runs commands.
// The order in which plugins see a request is CoreDNS's own and does not follow from this list.
package main

import (
	"bytes"
	"os"
	"syscall"
	"time"

	"github.com/coredns/coredns/coremain"

	_ "github.com/coredns/coredns/plugin/acl"
	_ "github.com/coredns/coredns/plugin/any"
	_ "github.com/coredns/coredns/plugin/auto"
	_ "github.com/coredns/coredns/plugin/bind"
	_ "github.com/coredns/coredns/plugin/bufsize"
	_ "github.com/coredns/coredns/plugin/cache"
	_ "github.com/coredns/coredns/plugin/cancel"
	_ "github.com/coredns/coredns/plugin/chaos"
	_ "github.com/coredns/coredns/plugin/debug"
	_ "github.com/coredns/coredns/plugin/dns64"
	_ "github.com/coredns/coredns/plugin/errors"
	_ "github.com/coredns/coredns/plugin/file"
	_ "github.com/coredns/coredns/plugin/forward"
	_ "github.com/coredns/coredns/plugin/header"
	_ "github.com/coredns/coredns/plugin/health"
	_ "github.com/coredns/coredns/plugin/hosts"
	_ "github.com/coredns/coredns/plugin/loadbalance"
	_ "github.com/coredns/coredns/plugin/local"
	_ "github.com/coredns/coredns/plugin/log"
	_ "github.com/coredns/coredns/plugin/loop"
	_ "github.com/coredns/coredns/plugin/metadata"
	_ "github.com/coredns/coredns/plugin/metrics"
	_ "github.com/coredns/coredns/plugin/minimal"
	_ "github.com/coredns/coredns/plugin/nsid"
	_ "github.com/coredns/coredns/plugin/ready"
	_ "github.com/coredns/coredns/plugin/reload"
	_ "github.com/coredns/coredns/plugin/rewrite"
	_ "github.com/coredns/coredns/plugin/root"
	_ "github.com/coredns/coredns/plugin/secondary"
	_ "github.com/coredns/coredns/plugin/sign"
	_ "github.com/coredns/coredns/plugin/template"
	_ "github.com/coredns/coredns/plugin/timeouts"
	_ "github.com/coredns/coredns/plugin/tls"
	_ "github.com/coredns/coredns/plugin/transfer"
	_ "github.com/coredns/coredns/plugin/tsig"
	_ "github.com/coredns/coredns/plugin/view"
	_ "github.com/coredns/coredns/plugin/whoami"
)

// The forward plugin reads the resolvers once, and a new lease may name others.
func reloadOnChange(path string) {
	known, _ := os.ReadFile(path)
	go func() {
		for range time.Tick(10 * time.Second) {
			now, err := os.ReadFile(path)
			// The sandbox allows tgkill, and not kill.
			if err == nil && !bytes.Equal(now, known) && syscall.Tgkill(os.Getpid(), os.Getpid(), syscall.SIGUSR1) == nil {
				known = now
			}
		}
	}()
}

func main() {
	reloadOnChange("/etc/resolv.conf")
	serveReadiness(os.Getenv("ORAMA_ADDRESS"), os.Getenv("ORAMA_READY_PORT"))
	coremain.Run()
}
