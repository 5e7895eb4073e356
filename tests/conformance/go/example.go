// The manual's example for Go. Its argument is the gateway's URL.
package main

import (
	"context"
	"fmt"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	ctx, url := context.Background(), os.Args[1]

	etcd := must(clientv3.NewFromURL(url))
	defer etcd.Close()
	lease := must(etcd.Grant(ctx, 5))
	put := must(etcd.Put(ctx, "ships/42", "at sea", clientv3.WithLease(lease.ID)))
	for response := range etcd.Watch(ctx, "ships/", clientv3.WithPrefix(), clientv3.WithRev(put.Header.Revision)) {
		for _, event := range response.Events {
			fmt.Println(event.Type, string(event.Kv.Key))
			if event.Type == clientv3.EventTypeDelete {
				return
			}
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
