// Package weirtest starts a Kafka-compatible broker for a test, on a free port of the loopback. It keeps its data in memory,
// and stops with the test, however that ends.
//
//	func TestOrders(t *testing.T) {
//		broker := weirtest.Start(t)
//		client, err := kgo.NewClient(kgo.SeedBrokers(broker.BootstrapServers))
//		...
//	}
package weirtest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"sync"
	"syscall"
	"testing"
	"time"
)

const (
	startTimeout = 30 * time.Second
	// Until a broker that was told to stop is killed.
	stopTimeout = 10 * time.Second
)

var readyLine = regexp.MustCompile(`(?m)^weir ready kafka=(\S+) admin=(\S+) .*\n`)

// One at a time: a process that begins while another goroutine unpacks the binary would keep that from being started.
var launching sync.Mutex

// Broker is one that runs.
type Broker struct {
	// BootstrapServers is what clients take as bootstrap.servers: 127.0.0.1:PORT.
	BootstrapServers string
	// AdminURL is where /readyz and /metrics are.
	AdminURL string

	process *exec.Cmd
	// It stops when its standard input closes, of which this process holds the other end.
	stdin io.Closer
	// A file without a name.
	output *os.File
	ended  chan struct{}
}

// Option changes how a broker is started.
type Option func(*options)

type options struct {
	binary    string
	arguments []string
}

// Setting sets one of the broker's settings, by Kafka's name: Setting("num.partitions", 3).
func Setting(name string, value any) Option {
	return func(o *options) { o.arguments = append(o.arguments, "--set", fmt.Sprintf("%s=%v", name, value)) }
}

// Binary names the broker's binary. Without it, the binary is the one that WEIR_BIN names, the one in this package, or the one on
// PATH.
func Binary(path string) Option {
	return func(o *options) { o.binary = path }
}

// Start starts a broker that stops with the test; it serves when this returns.
func Start(t testing.TB, with ...Option) *Broker {
	t.Helper()
	broker, err := New(with...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Stop)
	return broker
}

// New starts a broker for several tests, say in TestMain. It runs until Stop is called, or this process ends.
func New(with ...Option) (*Broker, error) {
	chosen := options{arguments: []string{"serve", "--ephemeral", "--stop-with-stdin"}}
	for _, option := range with {
		option(&chosen)
	}
	output, err := os.CreateTemp("", "weir-log-")
	if err != nil {
		return nil, err
	}
	// It lives as long as it is open.
	_ = os.Remove(output.Name())
	broker := &Broker{output: output, ended: make(chan struct{})}
	if err := broker.launch(chosen); err != nil {
		return nil, errors.Join(err, output.Close())
	}
	if err := broker.awaitReady(); err != nil {
		broker.Stop()
		return nil, err
	}
	return broker, nil
}

func (b *Broker) launch(chosen options) error {
	launching.Lock()
	defer launching.Unlock()
	binary, err := findBinary(chosen.binary)
	if err != nil {
		return err
	}
	b.process = exec.Command(binary, chosen.arguments...)
	b.process.Stdout, b.process.Stderr = b.output, b.output
	// Ctrl-C ends the tests, whose last steps may still need the broker.
	b.process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if b.stdin, err = b.process.StdinPipe(); err != nil {
		return err
	}
	if err := b.process.Start(); err != nil {
		return fmt.Errorf("cannot start the broker: %w", err)
	}
	go func() {
		_ = b.process.Wait()
		close(b.ended)
	}()
	return nil
}

func (b *Broker) awaitReady() error {
	deadline := time.Now().Add(startTimeout)
	for {
		hasEnded := false
		select {
		case <-b.ended:
			hasEnded = true
		case <-time.After(time.Millisecond):
		}
		log := b.Log()
		if ready := readyLine.FindStringSubmatch(log); ready != nil {
			b.BootstrapServers, b.AdminURL = ready[1], "http://"+ready[2]
			return nil
		}
		if hasEnded {
			return fmt.Errorf("weir exited during startup: %v\n%s", b.process.ProcessState, log)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("weir is not ready after %v:\n%s", startTimeout, log)
		}
	}
}

// PID is the number of its process.
func (b *Broker) PID() int { return b.process.Process.Pid }

// Log is everything that the broker has printed so far.
func (b *Broker) Log() string {
	info, err := b.output.Stat()
	if err != nil {
		return err.Error()
	}
	content := make([]byte, info.Size())
	// At a position of its own: the broker writes at the file's.
	n, _ := b.output.ReadAt(content, 0)
	return string(content[:n])
}

// Stop stops the broker and removes its data; nothing happens where it has ended.
func (b *Broker) Stop() {
	_ = b.process.Process.Signal(syscall.SIGTERM)
	select {
	case <-b.ended:
	case <-time.After(stopTimeout):
		_ = b.process.Process.Kill()
		<-b.ended
	}
	_ = b.stdin.Close()
}
