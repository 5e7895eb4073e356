package conformance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"conclave/conformance/cluster"
)

const (
	seeds        = 10
	callsPerSeed = 1000
)

// TestRandom sends the same random calls to the gateway and to a real etcd. Responses, errors and events must be equal.
func TestRandom(t *testing.T) {
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint("Seed", seed), func(t *testing.T) {
			ours, etcd := dial(t, cluster.Start(t).URL()), dial(t, cluster.StartEtcd(t))
			calls := newGenerator(seed)
			for number := range callsPerSeed {
				request := calls.next()
				expected, expectedErr := send(t, etcd, request, calls.revision)
				actual, actualErr := send(t, ours, request, calls.revision)
				if fmt.Sprint(expectedErr) != fmt.Sprint(actualErr) || !proto.Equal(expected, actual) {
					t.Errorf("call %d at revision %d, compacted at %d: %T %v\netcd:    %v %v\ngateway: %v %v",
						number, calls.revision, calls.compacted, request, request, expected, expectedErr, actual, actualErr)
					require.Equal(t, contents(t, etcd), contents(t, ours), "the stores have diverged")
				}
				if expectedErr == nil {
					calls.observe(request, expected)
				}
			}
			require.Equal(t, contents(t, etcd), contents(t, ours))
		})
	}
}

func dial(t *testing.T, url string) *grpc.ClientConn {
	plain := grpc.WithTransportCredentials(insecure.NewCredentials())
	server, err := grpc.NewClient(strings.TrimPrefix(url, "http://"), plain)
	require.NoError(t, err)
	t.Cleanup(func() { _ = server.Close() })
	return server
}

func contents(t *testing.T, server *grpc.ClientConn) string {
	response, err := send(t, server, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, 0)
	require.NoError(t, err)
	return fmt.Sprint(response)
}

// send returns the response to a request, without the parts in which two etcds would differ too.
func send(t *testing.T, server *grpc.ClientConn, request proto.Message, revision int64) (proto.Message, error) {
	ctx, cancel := context.WithTimeout(t.Context(), cluster.Deadline)
	defer cancel()
	response, err := dispatch(ctx, server, request, revision)
	if err != nil {
		return nil, err
	}
	return response, protorange.Range(response.ProtoReflect(), normalize)
}

func dispatch(ctx context.Context, server *grpc.ClientConn, request proto.Message, revision int64) (proto.Message, error) {
	kv, leases := pb.NewKVClient(server), pb.NewLeaseClient(server)
	switch request := request.(type) {
	case *pb.RangeRequest:
		return kv.Range(ctx, request)
	case *pb.PutRequest:
		return kv.Put(ctx, request)
	case *pb.DeleteRangeRequest:
		return kv.DeleteRange(ctx, request)
	case *pb.TxnRequest:
		return kv.Txn(ctx, request)
	case *pb.CompactionRequest:
		return kv.Compact(ctx, request)
	case *pb.LeaseGrantRequest:
		return leases.LeaseGrant(ctx, request)
	case *pb.LeaseRevokeRequest:
		return leases.LeaseRevoke(ctx, request)
	case *pb.LeaseTimeToLiveRequest:
		return leases.LeaseTimeToLive(ctx, request)
	case *pb.LeaseLeasesRequest:
		return leases.LeaseLeases(ctx, request)
	case *pb.LeaseKeepAliveRequest:
		stream, err := leases.LeaseKeepAlive(ctx)
		if err != nil {
			return nil, err
		}
		_ = stream.Send(request) // Recv reports the error.
		return stream.Recv()
	case *pb.WatchCreateRequest:
		return replay(ctx, server, request, revision)
	}
	panic(request)
}

// replay watches up to the store's revision. It returns one response with all events, or with the cancellation.
func replay(ctx context.Context, server *grpc.ClientConn, request *pb.WatchCreateRequest, revision int64) (proto.Message, error) {
	stream, err := pb.NewWatchClient(server).Watch(ctx)
	if err != nil {
		return nil, err
	}
	// etcd ignores a request for progress while the watcher is behind, so it is repeated until the stream ends.
	go func() {
		next := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}
		for stream.Send(next) == nil {
			next = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
			time.Sleep(20 * time.Millisecond)
		}
	}()
	all := &pb.WatchResponse{}
	for {
		response, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		all.Events = append(all.Events, response.Events...)
		all.Created = all.Created || response.Created
		all.Canceled, all.CompactRevision, all.CancelReason = response.Canceled, response.CompactRevision, response.CancelReason
		if response.Canceled || response.WatchId == -1 && response.Header.Revision >= revision {
			return all, nil
		}
	}
}

// normalize clears the identity of the server and the time that has passed, and sorts lists that have no order.
func normalize(path protopath.Values) error {
	message, isMessage := path.Index(-1).Value.Interface().(interface{ Interface() proto.Message })
	if !isMessage {
		return nil
	}
	switch message := message.Interface().(type) {
	case *pb.ResponseHeader:
		message.ClusterId, message.MemberId, message.RaftTerm = 0, 0, 0
	case *pb.RangeResponse:
		for _, entry := range message.Kvs {
			// Since 3.7, etcd leaves out the lease where it leaves out the value.
			if len(entry.Value) == 0 {
				entry.Lease = 0
			}
		}
	case *pb.LeaseGrantResponse:
		message.TTL = hours(message.TTL)
	case *pb.LeaseKeepAliveResponse:
		message.TTL = hours(message.TTL)
	case *pb.LeaseTimeToLiveResponse:
		message.TTL = hours(message.TTL)
		slices.SortFunc(message.Keys, slices.Compare)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(message.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	return nil
}

// hours rounds a TTL up to whole hours. It keeps 0 and -1, which mean that there is no such lease.
func hours(seconds int64) int64 {
	if seconds <= 0 {
		return seconds
	}
	return (seconds + 3599) / 3600
}
