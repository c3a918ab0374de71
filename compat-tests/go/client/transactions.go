package client

import (
	"time"

	"weir/compat/record"
)

// Transactional is of libraries that have transactions.
type Transactional interface {
	// Transactor produces to one topic under a transactional id, and has its epoch when this returns.
	Transactor(id, topic string, timeout time.Duration) (Transactor, error)
	// Copy reads so many records from where the group has committed, and writes them and the offset behind them in one
	// transaction, which it commits or aborts. It gives what it read.
	Copy(copy Copy) ([]record.Record, error)
}

// Transactor is a Producer whose transaction begins with the first record after the last one's end.
type Transactor interface {
	Producer
	End(commits bool) error
}

// Copy is one round of a copy loop between topics of one partition.
type Copy struct {
	// Group is the transactional id, too.
	Group, From, To string
	Count           int
	Commits         bool
}

// LongTimeout is longer than any run of the checks.
const LongTimeout = 15 * time.Minute
