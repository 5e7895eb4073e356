package cluster

import (
	"context"
	"io"
	"net"
	"strings"
)

// Forward starts a gateway and hands it the connections of a listener. The returned function closes the listener and
// kills the gateway. In etcd's integration tests, a gateway thus takes the place of each member.
func (c *Cluster) Forward(listener net.Listener) (stop func()) {
	url, kill := c.Gateway()
	running, cancel := context.WithCancel(context.Background())
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go relay(running, client, strings.TrimPrefix(url, "http://"))
		}
	}()
	return func() {
		_ = listener.Close()
		cancel()
		kill()
	}
}

func relay(running context.Context, client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	open, end := context.WithCancel(running)
	pump := func(to, from net.Conn) {
		// Between bare sockets Go uses pipes that a finalizer closes, and etcd's tests take that for a leaked goroutine.
		_, _ = io.Copy(struct{ io.Writer }{to}, struct{ io.Reader }{from})
		end()
	}
	go pump(server, client)
	go pump(client, server)
	<-open.Done()
}
