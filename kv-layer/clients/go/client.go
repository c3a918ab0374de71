// Package weirkv reads and writes Weir's tables over gRPC.
package weirkv

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"weirkv/kvpb"
)

// Config says how a broker is reached. Its zero value is a listener without TLS and logins.
type Config struct {
	TLS            *tls.Config
	User, Password string
	// Token stands in place of User and Password.
	Token string
}

// Client is a broker, or any node of a cluster. Goroutines can share it.
type Client struct {
	// Stub is the generated client, with the login, for what has no method here.
	Stub       kvpb.KvClient
	connection *grpc.ClientConn
}

// New makes a client, which connects at its first call.
func New(address string, config Config, more ...grpc.DialOption) (*Client, error) {
	transport := insecure.NewCredentials()
	if config.TLS != nil {
		transport = credentials.NewTLS(config.TLS)
	}
	again := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(transport),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64 << 20)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: again, MinConnectTimeout: 20 * time.Second}),
		// A node that loses its power or its network closes nothing, and a stream would wait for it for ever.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 30 * time.Second, Timeout: 20 * time.Second}),
	}
	if config.Token != "" {
		options = append(options, grpc.WithPerRPCCredentials(login("Bearer "+config.Token)))
	} else if config.User != "" {
		pair := base64.StdEncoding.EncodeToString([]byte(config.User + ":" + config.Password))
		options = append(options, grpc.WithPerRPCCredentials(login("Basic "+pair)))
	}
	connection, err := grpc.NewClient(address, append(options, more...)...)
	if err != nil {
		return nil, err
	}
	return &Client{Stub: kvpb.NewKvClient(connection), connection: connection}, nil
}

// Table is the one of this name, which its first write makes.
func (c *Client) Table(name string) Table { return Table{stub: c.Stub, name: name} }

// Close ends all calls.
func (c *Client) Close() error { return c.connection.Close() }

type login string

func (l login) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": string(l)}, nil
}

// RequireTransportSecurity is false, for a listener can be SASL_PLAINTEXT.
func (login) RequireTransportSecurity() bool { return false }

// sleep ends early where the context does.
func sleep(ctx context.Context, pause time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(pause):
		return nil
	}
}
