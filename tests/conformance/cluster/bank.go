package cluster

import (
	"path/filepath"
	"slices"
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
func (c *Cluster) Pass(votes int, proposal ...string) { c.pass(votes, proposal) }

// Deploy deploys the module in this file under a name.
func (c *Cluster) Deploy(name, module, setup string) {
	c.pass(len(c.Replicas), []string{"deploy", name, "1", "--setup", setup}, "--module", module)
}

// pass is Pass with options that each voter gives.
func (c *Cluster) pass(votes int, proposal []string, options ...string) {
	asOwner := func(id int, args ...string) string {
		home := []string{"--home", filepath.Join(c.home(id), "owner")}
		return strings.TrimSpace(string(c.run("conclave", slices.Concat(args, options, home)...)))
	}
	proposed := asOwner(0, append([]string{"propose"}, proposal...)...)
	for id := 1; id < votes; id++ {
		asOwner(id, "approve", proposed)
	}
}
