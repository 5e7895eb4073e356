// Package conformance runs etcd's clients and test suites against the gateway.
//
// Each top-level test is one suite of the script `run`, and its subtests are the cases that the script counts.
package conformance

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"conclave/conformance/cluster"
)

// command prepares a program that is killed at the deadline.
func command(t *testing.T, program string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), cluster.Deadline)
	t.Cleanup(cancel)
	return exec.CommandContext(ctx, program, args...)
}

// succeeds runs a program and returns its standard output.
func succeeds(t *testing.T, command *exec.Cmd) string {
	t.Helper()
	var complaint strings.Builder
	command.Stderr = &complaint
	output, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", command, err, output, &complaint)
	}
	return string(output)
}

// prints waits until a running program has printed this text.
func prints(t *testing.T, process *cluster.Process, text string) {
	t.Helper()
	process.Await(t, "the output "+text, func() bool { return strings.Contains(process.Output(), text) })
}
