package conformance

import (
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// Few keys make calls collide. With more than twelve, etcd's sort would also leave the order of ties open.
var keys = []string{"\x00", "a", "a\x00", "a/", "a/1", "a/2", "a0", "b", "b\xff", "c", "\xff", "\xff\xff"}

// generator makes random requests, some of them invalid.
type generator struct {
	*rand.Rand
	revision  int64
	compacted int64
}

func newGenerator(seed uint64) *generator {
	return &generator{Rand: rand.New(rand.NewPCG(seed, 0)), revision: 1}
}

func (g *generator) next() proto.Message {
	switch percent := g.IntN(100); {
	case percent < 22:
		return g.put()
	case percent < 46:
		request := g.get()
		if g.oneIn(2) {
			request.Revision = g.someRevision()
		}
		return request
	case percent < 51:
		return g.delete()
	case percent < 79:
		return g.txn(2)
	case percent < 81:
		return &pb.CompactionRequest{Revision: max(1, g.someRevision()), Physical: true}
	case percent < 86:
		return &pb.LeaseGrantRequest{ID: g.lease(), TTL: 3600 * (1 + g.Int64N(3))}
	case percent < 88:
		return &pb.LeaseRevokeRequest{ID: g.lease()}
	case percent < 91:
		return &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: g.oneIn(2)}
	case percent < 92:
		return &pb.LeaseLeasesRequest{}
	case percent < 94:
		return &pb.LeaseKeepAliveRequest{ID: g.lease()}
	default:
		return g.watch()
	}
}

// observe follows the store's revision and compaction, so that later requests aim near them.
func (g *generator) observe(request, response proto.Message) {
	if response, ok := response.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		g.revision = max(g.revision, response.GetHeader().GetRevision())
	}
	if request, ok := request.(*pb.CompactionRequest); ok {
		g.compacted = request.Revision
	}
}

func (g *generator) put() *pb.PutRequest {
	request := &pb.PutRequest{Key: g.key(), PrevKv: g.oneIn(2), IgnoreValue: g.oneIn(15), IgnoreLease: g.oneIn(15)}
	if !request.IgnoreValue || g.oneIn(10) {
		request.Value = g.value()
	}
	if g.oneIn(5) {
		request.Lease = g.lease()
	}
	return request
}

func (g *generator) get() *pb.RangeRequest {
	request := &pb.RangeRequest{Key: g.key(), RangeEnd: g.end(), KeysOnly: g.oneIn(5), CountOnly: g.oneIn(8)}
	if g.oneIn(3) {
		request.Limit = g.Int64N(5) - 1
	}
	if g.oneIn(2) {
		request.SortOrder = pb.RangeRequest_SortOrder(g.IntN(3))
		request.SortTarget = pb.RangeRequest_SortTarget(g.IntN(5))
	}
	// With a target but no order, etcd applies the limit before it sorts.
	if request.SortOrder == pb.RangeRequest_NONE && request.SortTarget != pb.RangeRequest_KEY {
		request.Limit = 0
	}
	filters := []*int64{&request.MinModRevision, &request.MaxModRevision, &request.MinCreateRevision, &request.MaxCreateRevision}
	for _, filter := range filters {
		if g.oneIn(10) {
			*filter = g.someRevision()
		}
	}
	return request
}

func (g *generator) delete() *pb.DeleteRangeRequest {
	request := &pb.DeleteRangeRequest{Key: g.key(), PrevKv: g.oneIn(2)}
	if g.oneIn(3) {
		request.RangeEnd = g.end()
	}
	return request
}

func (g *generator) txn(depth int) *pb.TxnRequest {
	request := &pb.TxnRequest{Success: g.operations(depth), Failure: g.operations(depth)}
	for range g.IntN(3) {
		request.Compare = append(request.Compare, g.compare())
	}
	return request
}

// operations returns a branch. etcd overlooks that a key is both put and deleted if the delete has no end, or if the two
// lie in neighbouring nested transactions. The gateway refuses these too, so a branch has neither.
func (g *generator) operations(depth int) (operations []*pb.RequestOp) {
	for range g.IntN(4) {
		operation := &pb.RequestOp{}
		switch choice := g.IntN(8); {
		case choice < 3:
			operation.Request = &pb.RequestOp_RequestPut{RequestPut: g.put()}
		case choice == 3:
			request := g.delete()
			if string(request.RangeEnd) == "\x00" {
				request.RangeEnd = []byte("\xff\xff\xff")
			}
			operation.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: request}
		case choice == 4 && depth > 0:
			operation.Request = &pb.RequestOp_RequestTxn{RequestTxn: g.txn(depth - 1)}
			depth = 0
		default:
			operation.Request = &pb.RequestOp_RequestRange{RequestRange: g.get()}
		}
		operations = append(operations, operation)
	}
	return operations
}

func (g *generator) compare() *pb.Compare {
	compare := &pb.Compare{Key: g.key(), Result: pb.Compare_CompareResult(g.IntN(4)), Target: pb.Compare_CompareTarget(g.IntN(5))}
	if g.oneIn(4) {
		compare.RangeEnd = g.end()
	}
	if g.oneIn(5) {
		return compare // An absent operand counts as zero.
	}
	switch compare.Target {
	case pb.Compare_VERSION:
		compare.TargetUnion = &pb.Compare_Version{Version: g.Int64N(4) - 1}
	case pb.Compare_CREATE:
		compare.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.someRevision()}
	case pb.Compare_MOD:
		compare.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.someRevision()}
	case pb.Compare_VALUE:
		compare.TargetUnion = &pb.Compare_Value{Value: g.value()}
	case pb.Compare_LEASE:
		compare.TargetUnion = &pb.Compare_Lease{Lease: g.lease()}
	}
	return compare
}

func (g *generator) watch() *pb.WatchCreateRequest {
	request := &pb.WatchCreateRequest{Key: g.key(), RangeEnd: g.end(), StartRevision: min(g.revision, max(1, g.someRevision()))}
	// At the compacted revision itself, etcd has lost the previous values.
	request.PrevKv = request.StartRevision != g.compacted && g.oneIn(2)
	if g.oneIn(4) {
		request.Filters = append(request.Filters, pb.WatchCreateRequest_FilterType(g.IntN(2)))
	}
	return request
}

func (g *generator) key() []byte {
	if g.oneIn(200) {
		return nil
	}
	return []byte(keys[g.IntN(len(keys))])
}

// end returns the end of a range: none for a single key, a zero byte for no end, or a key, which may lie before the start.
func (g *generator) end() []byte {
	return [][]byte{nil, {0}, g.key()}[g.IntN(3)]
}

func (g *generator) value() []byte {
	return []byte([]string{"", "x", "xx", "y", "\x00\xff"}[g.IntN(5)])
}

func (g *generator) lease() int64 { return []int64{1, 2, 1 << 62, -7}[g.IntN(4)] }

// someRevision returns a revision from just below the compacted one to just above the current one, often at either end.
func (g *generator) someRevision() int64 {
	if g.oneIn(3) {
		return []int64{g.compacted, g.revision}[g.IntN(2)] + g.Int64N(3) - 1
	}
	return g.compacted + g.Int64N(g.revision-g.compacted+1)
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }
