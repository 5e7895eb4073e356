package cluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// Deadline bounds every wait. It is far above the time that anything takes, even on a busy machine.
const Deadline = 5 * time.Minute

// T is the part of testing.TB that etcd's own test interface has as well.
type T interface {
	Cleanup(func())
	Fatalf(format string, args ...any)
	Failed() bool
	Logf(format string, args ...any)
	TempDir() string
}

// Process is a program that runs until it is killed or its test ends.
type Process struct {
	command *exec.Cmd
	log     string
	ended   chan struct{}
}

// Spawn starts a program. If the test fails, it shows the end of the program's output.
func Spawn(t T, program string, args ...string) *Process {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	Must(t, err)
	defer log.Close()
	command := exec.Command(program, args...)
	command.Stdout, command.Stderr = log, log
	// Some of the outside tests end their process without cleaning up.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	Must(t, command.Start())
	process := &Process{command, log.Name(), make(chan struct{})}
	go func() {
		_ = command.Wait()
		close(process.ended)
	}()
	t.Cleanup(func() {
		process.Kill()
		if output := process.Output(); t.Failed() {
			t.Logf("%s printed:\n%s", command, output[max(0, len(output)-2000):])
		}
	})
	return process
}

// Output returns all that the program has printed so far.
func (p *Process) Output() string {
	output, _ := os.ReadFile(p.log)
	return string(output)
}

// Interrupt asks the program to stop, as Ctrl-C does, and waits for its end.
func (p *Process) Interrupt() {
	_ = p.command.Process.Signal(os.Interrupt)
	<-p.ended
}

// Kill ends the program with SIGKILL, unless it has ended.
func (p *Process) Kill() {
	_ = p.command.Process.Kill()
	<-p.ended
}

// Await is Until for a condition that this program brings about. It fails the test as soon as the program has ended.
func (p *Process) Await(t T, what string, holds func() bool) {
	Until(t, what, func() bool {
		select {
		case <-p.ended:
			if !holds() {
				t.Fatalf("%s ended before %s", p.command, what)
			}
			return true
		default:
			return holds()
		}
	})
}

// Until waits for a condition, and fails the test after the Deadline.
func Until(t T, what string, holds func() bool) {
	for start := time.Now(); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Since(start) > Deadline {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// Must fails the test if there is an error.
func Must(t T, err error) {
	if err != nil {
		t.Fatalf("%v", err)
	}
}
