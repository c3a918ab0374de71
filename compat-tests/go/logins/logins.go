// Package logins has the Go clients log in over TLS. harness/logins.py says what a check is.
package logins

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"

	"weir/compat/checks"
)

const records = 20

// login is a line of the file of checks.
type login struct {
	address, mechanism, user, secret, authority, topic, outcome string
}

// library is a client, as far as it is needed here.
type library interface {
	// write returns when all values are acknowledged.
	write(ctx context.Context, as login, values []string) error
	// read hands what a member of the group reads, from the topic's beginning, to wantsMore until that says no.
	read(ctx context.Context, as login, group string, wantsMore func([]byte) bool) error
	// isRefusal is whether the error says that the login failed.
	isRefusal(error) bool
}

var libraries = map[string]library{"franz-go": franz{}}

// Register adds the checks of a file, for the client of this name.
func Register(all *checks.Checks, name, file string) error {
	client, isKnown := libraries[name]
	if !isKnown {
		return fmt.Errorf("no client %s", name)
	}
	text, err := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		f := strings.Split(strings.TrimSpace(line), "\t")
		all.Add(f[0], func() string { return check(client, login{f[1], f[2], f[3], f[4], f[5], f[6], f[7]}) })
	}
	return err
}

func check(client library, as login) string {
	ctx, cancel := context.WithTimeout(context.Background(), checks.Patience)
	defer cancel()
	group := as.topic + "-" + rand.Text()
	var values, found []string
	for number := range records {
		values = append(values, fmt.Sprint(group, " ", number))
	}
	err := client.write(ctx, as, values)
	if as.outcome == "refused" {
		checks.True(client.isRefusal(err), "expected a refusal, found %v", err)
		return err.Error()
	}
	checks.OK(err, "writing")
	checks.OK(client.read(ctx, as, group, func(value []byte) bool {
		if strings.HasPrefix(string(value), group) {
			found = append(found, string(value))
		}
		return len(found) < records
	}), "reading")
	checks.Equal(values, found, "the records")
	return fmt.Sprint(records, " records")
}

func (as login) tls() *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	checks.True(config.RootCAs.AppendCertsFromPEM(checks.Must(os.ReadFile(as.authority))), "no certificate in %s", as.authority)
	if as.mechanism == "" {
		config.Certificates = []tls.Certificate{checks.Must(tls.LoadX509KeyPair(as.secret+".crt", as.secret+".key"))}
	}
	return config
}
