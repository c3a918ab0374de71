package weirkv

import (
	"context"

	"weirkv/kvpb"
)

// Put writes a row, and gives its revision.
func (t Table) Put(ctx context.Context, key string, value any, options ...Option) (string, error) {
	change, err := put(value)
	if err != nil {
		return "", err
	}
	written, err := t.one(ctx, key, change, options)
	return written.GetRevision(), err
}

// Entry is a row that is to be written.
type Entry struct {
	Key   string
	Value any
}

// Result is the revision of a row, or why it was not written.
type Result struct {
	Revision string
	Err      error
}

// PutMany writes up to 10,000 rows in one trip, each for itself.
func (t Table) PutMany(ctx context.Context, entries []Entry, options ...Option) ([]Result, error) {
	request := &kvpb.WriteRequest{Table: t.name}
	for _, entry := range entries {
		change, err := put(entry.Value)
		if err != nil {
			return nil, err
		}
		request.Writes = append(request.Writes, write(t.name, entry.Key, change, options))
	}
	reply, err := call(ctx, t.stub.Write, request)
	var results []Result
	for _, written := range reply.GetResults() {
		results = append(results, Result{written.Revision, failed(written.Failure)})
	}
	return results, err
}

// Merge changes some fields of a row; nil removes one.
func (t Table) Merge(ctx context.Context, key string, fields any, options ...Option) (string, error) {
	change, err := merge(fields)
	if err != nil {
		return "", err
	}
	written, err := t.one(ctx, key, change, options)
	return written.GetRevision(), err
}

// Add adds to a counter in a table of bytes, and gives what it is now.
func (t Table) Add(ctx context.Context, key string, by int64, options ...Option) (int64, error) {
	written, err := t.one(ctx, key, add(by), options)
	return written.GetNumber(), err
}

// Touch gives a row another end, or none.
func (t Table) Touch(ctx context.Context, key string, options ...Option) (string, error) {
	written, err := t.one(ctx, key, &kvpb.RowWrite{Change: &kvpb.RowWrite_Touch{Touch: true}}, options)
	return written.GetRevision(), err
}

// Delete says whether there was a row.
func (t Table) Delete(ctx context.Context, key string, options ...Option) (bool, error) {
	written, err := t.one(ctx, key, deletion(), options)
	return written.GetRevision() != "", err
}

func (t Table) one(ctx context.Context, key string, change *kvpb.RowWrite, options []Option) (*kvpb.Written, error) {
	reply, err := call(ctx, t.stub.Write, &kvpb.WriteRequest{Table: t.name, Writes: []*kvpb.RowWrite{write(t.name, key, change, options)}})
	if err != nil {
		return nil, err
	}
	return reply.Results[0], failed(reply.Results[0].Failure)
}
