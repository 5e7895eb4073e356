package cluster

import (
	"path/filepath"
	"strings"
)

// StartBank is Start with the example bank deployed. The client belongs to acme, which has 100; globex has 50.
func StartBank(t T) *Cluster {
	c := start(t, "conclave-bank-node", "")
	c.Pass(len(c.Replicas), "deploy", "bank", "1", "--setup", `{"acme": 100, "globex": 50}`)
	return c
}

// Quorum returns the number of votes that most proposals need. Each of these clusters tolerates one fault.
func (c *Cluster) Quorum() int { return len(c.Replicas) - 1 }

// Pass makes a proposal, and gives it this many votes.
func (c *Cluster) Pass(votes int, proposal ...string) {
	asOwner := func(id int, args ...string) string {
		return strings.TrimSpace(string(c.run("conclave", append(args, "--home", filepath.Join(c.home(id), "owner"))...)))
	}
	proposed := asOwner(0, append([]string{"propose"}, proposal...)...)
	for id := 1; id < votes; id++ {
		asOwner(id, "approve", proposed)
	}
}
