package conformance

import (
	"bytes"
	"encoding/json"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/tests/v3/robustness/model"

	"conclave/conformance/cluster"
)

// call is a call or one of its operations in an exported ledger, as far as the robustness traffic uses it.
type call struct {
	Op, Key, Value string
	From, To       string
	Lease          leaseID
	Revision       int64
	Version        int64
	Compares       []call
	Then, Else     []call
	Refused        string
}

type leaseID int64

func (id *leaseID) UnmarshalText(hex []byte) error {
	number, err := strconv.ParseUint(string(hex), 16, 64)
	*id = leaseID(number)
	return err
}

// persistedRequests returns the writes in the ledger of a correct replica, as etcd's validator takes them from its log.
func persistedRequests(t *testing.T, store *cluster.Cluster) (requests []model.EtcdRequest) {
	for line := range bytes.Lines(store.Export(1)) {
		var block struct {
			Requests []struct{ Transaction, Outcome struct{ Call *call } }
		}
		require.NoError(t, json.Unmarshal(line, &block))
		for _, request := range block.Requests {
			asked, reply := request.Transaction.Call, request.Outcome.Call
			if asked == nil || reply.Refused != "" {
				continue
			}
			switch asked.Op {
			case "put", "delete":
				requests = append(requests, transaction(call{Then: []call{*asked}}))
			case "txn":
				requests = append(requests, transaction(*asked))
			case "compact":
				compact := &model.CompactRequest{Revision: asked.Revision}
				requests = append(requests, model.EtcdRequest{Type: model.Compact, Compact: compact})
			case "lease_grant":
				grant := &model.LeaseGrantRequest{LeaseID: int64(reply.Lease)}
				requests = append(requests, model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: grant})
			case "lease_revoke":
				revoke := &model.LeaseRevokeRequest{LeaseID: int64(asked.Lease)}
				requests = append(requests, model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: revoke})
			}
		}
	}
	return requests
}

func transaction(txn call) model.EtcdRequest {
	request := &model.TxnRequest{OperationsOnSuccess: operations(txn.Then), OperationsOnFailure: operations(txn.Else)}
	for _, compare := range txn.Compares {
		condition := model.EtcdCondition{Key: compare.Key, ExpectedRevision: compare.Revision, ExpectedVersion: compare.Version}
		request.Conditions = append(request.Conditions, condition)
	}
	return model.EtcdRequest{Type: model.Txn, Txn: request}
}

func operations(branch []call) (operations []model.EtcdOperation) {
	for _, op := range branch {
		var operation model.EtcdOperation
		switch op.Op {
		case "put":
			operation.Type = model.PutOperation
			operation.Put = model.PutOptions{Key: op.Key, Value: model.ToValueOrHash(op.Value), LeaseID: int64(op.Lease)}
		case "delete":
			operation.Type, operation.Delete.Key = model.DeleteOperation, op.Key
		default:
			// A range has either a key, or a start and an end.
			operation.Type, operation.Range = model.RangeOperation, model.RangeOptions{Start: op.Key + op.From, End: op.To}
		}
		operations = append(operations, operation)
	}
	return operations
}
