// Command oldgo uses etcd's client 3.5.0, as CoreDNS 1.8.4 does. That release sends a list of its endpoints as the authority
// of each request. The argument is the gateway's URL.
package main

import (
	"context"
	"fmt"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	etcd := must(clientv3.NewFromURL(os.Args[1]))
	defer etcd.Close()
	lease := must(etcd.Grant(ctx, 600))
	put := must(etcd.Put(ctx, "ships/42", "at sea", clientv3.WithLease(lease.ID)))
	must(etcd.KeepAliveOnce(ctx, lease.ID))
	events := <-etcd.Watch(ctx, "ships/42", clientv3.WithRev(put.Header.Revision))
	fmt.Println(events.Events[0].Type, string(must(etcd.Get(ctx, "ships/42")).Kvs[0].Value))
}
