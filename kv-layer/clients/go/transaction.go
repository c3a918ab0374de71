package weirkv

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"weirkv/kvpb"
)

// tried is how long a transaction is tried again.
const tried = 10 * time.Second

// Tx notes what is read, and keeps what is written until the end: reads do not see it, and a row is written once.
// It is for one goroutine.
type Tx struct {
	client  *Client
	request kvpb.CommitRequest
	// Of values that cannot be written as JSON.
	err error
}

// Transaction writes all that work writes or nothing. That runs again if what it has read has changed, so it must do nothing else.
func (c *Client) Transaction(ctx context.Context, work func(*Tx) error) error {
	end := time.Now().Add(tried)
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		tx := &Tx{client: c}
		if err := work(tx); err != nil {
			return err
		}
		if tx.err != nil || len(tx.request.Reads)+len(tx.request.Searches)+len(tx.request.Writes) == 0 {
			return tx.err
		}
		if _, err := call(ctx, c.Stub.Commit, &tx.request); status.Code(err) != codes.Aborted || time.Now().After(end) {
			return err
		}
		if err := sleep(ctx, rand.N(pause)); err != nil {
			return err
		}
	}
}

// Get gives a row or nil, which has to be the same at the end.
func (tx *Tx) Get(ctx context.Context, table, key string) (*Row, error) {
	row, err := tx.client.Table(table).Get(ctx, key)
	if err != nil {
		return nil, err
	}
	read := &kvpb.RowRead{Table: table, Key: []byte(key)}
	if row != nil {
		read.Revision = row.Revision
	}
	tx.request.Reads = append(tx.request.Reads, read)
	return row, nil
}

// Find gives rows, which it has to find at the end, too, and no others.
func (tx *Tx) Find(ctx context.Context, table string, q Query) (rows []Row, err error) {
	err = tx.client.Table(table).find(ctx, q, true, func(reply *kvpb.FindReply) bool {
		for _, told := range reply.Rows {
			rows = append(rows, rowOf(told))
		}
		if len(reply.Search) > 0 {
			tx.request.Searches = append(tx.request.Searches, reply.Search)
		}
		return true
	})
	return rows, err
}

// Put writes a row.
func (tx *Tx) Put(table, key string, value any, options ...Option) {
	change, err := put(value)
	tx.keep(write(table, key, change, options), err)
}

// Merge changes some fields of a row.
func (tx *Tx) Merge(table, key string, fields any) {
	change, err := merge(fields)
	tx.keep(write(table, key, change, nil), err)
}

// Add adds to a counter.
func (tx *Tx) Add(table, key string, by int64) { tx.keep(write(table, key, add(by), nil), nil) }

// Delete deletes a row.
func (tx *Tx) Delete(table, key string) { tx.keep(write(table, key, deletion(), nil), nil) }

func (tx *Tx) keep(write *kvpb.RowWrite, err error) {
	tx.request.Writes, tx.err = append(tx.request.Writes, write), errors.Join(tx.err, err)
}
