package weirkv

import (
	"context"
	"io"
	"iter"

	"weirkv/kvpb"
)

// mostRows is the limit of a request.
const mostRows = 10_000

// Table has the rows of one table. A value is a []byte in a table of bytes, else what encoding/json writes as an object.
type Table struct {
	stub kvpb.KvClient
	name string
}

// Definition is what a table is to be.
type Definition struct {
	// Indexes are such as "city+age" and "email:unique".
	Indexes []string
	// Values is "json" or "bytes", and Keys as the setting kv.key. They count where the table is made.
	Values, Keys string
}

// Define makes the table if there is none, and adds the indexes that it lacks. It gives all that it has.
func (t Table) Define(ctx context.Context, d Definition) ([]string, error) {
	reply, err := call(ctx, t.stub.Define, &kvpb.DefineRequest{Table: t.name, Values: d.Values, Keys: d.Keys, Indexes: d.Indexes})
	return reply.GetIndexes(), err
}

// Get gives a row, or nil.
func (t Table) Get(ctx context.Context, key string) (*Row, error) {
	rows, err := t.GetMany(ctx, []string{key})
	if err != nil {
		return nil, err
	}
	return rows[0], nil
}

// GetMany gives the row of each key, or nil.
func (t Table) GetMany(ctx context.Context, keys []string) ([]*Row, error) {
	found := make([]*Row, 0, len(keys))
	for len(found) < len(keys) {
		request := &kvpb.GetRequest{Table: t.name}
		for _, key := range keys[len(found):min(len(found)+mostRows, len(keys))] {
			request.Keys = append(request.Keys, []byte(key))
		}
		reply, err := call(ctx, t.stub.Get, request)
		if err != nil {
			return nil, err
		}
		for _, told := range reply.Rows {
			if row := rowOf(told); row.Revision != "" {
				found = append(found, &row)
			} else {
				found = append(found, nil)
			}
		}
	}
	return found, nil
}

// Find gives rows as they come. An error is the last that it gives.
func (t Table) Find(ctx context.Context, q Query) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		err := t.find(ctx, q, false, func(reply *kvpb.FindReply) bool {
			for _, told := range reply.Rows {
				if !yield(rowOf(told), nil) {
					return false
				}
			}
			return true
		})
		if err != nil {
			yield(Row{}, err)
		}
	}
}

// find gives replies to take as long as that wants more.
func (t Table) find(ctx context.Context, q Query, forCommit bool, take func(*kvpb.FindReply) bool) error {
	query, err := q.message(t.name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	request := &kvpb.FindRequest{Query: query, Order: q.Order, Limit: q.Limit, Select: q.Select, AnyOrder: q.AnyOrder, ForCommit: forCommit}
	replies, err := t.stub.Find(ctx, request)
	if err != nil {
		return translated(err, nil)
	}
	for {
		switch reply, err := replies.Recv(); {
		case err == io.EOF:
			return nil
		case err != nil:
			return translated(err, replies.Trailer())
		case !take(reply):
			return nil
		}
	}
}

// Count says how many rows a query finds.
func (t Table) Count(ctx context.Context, q Query) (uint64, error) {
	query, err := q.message(t.name)
	if err != nil {
		return 0, err
	}
	reply, err := call(ctx, t.stub.Count, query)
	return reply.GetCount(), err
}
