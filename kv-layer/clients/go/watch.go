package weirkv

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"weirkv/kvpb"
)

// waited is how long a broker is waited for that has gone.
const waited = time.Minute

// Kind is what has become of a row.
type Kind string

// After Restarted drop your copy: all rows follow.
const (
	Written   Kind = "put"
	Deleted   Kind = "delete"
	Expired   Kind = "expire"
	Restarted Kind = "restart"
)

var kinds = map[kvpb.Change_Kind]Kind{
	kvpb.Change_KIND_PUT:     Written,
	kvpb.Change_KIND_DELETE:  Deleted,
	kvpb.Change_KIND_EXPIRE:  Expired,
	kvpb.Change_KIND_RESTART: Restarted,
}

// Change is one of a table.
type Change struct {
	Kind Kind
	Row  Row
	// Place is where another watch goes on.
	Place string
}

// Start is where a watch begins; its zero value is now.
type Start struct {
	// Current has the rows that there are come first.
	Current bool
	// After is the place of a change, or a revision.
	After string
}

// Watch tells changes as they are written, and goes on where it was when its connection breaks.
type Watch struct {
	ctx     context.Context
	stub    kvpb.KvClient
	request *kvpb.WatchRequest
	changes kvpb.Kv_WatchClient
}

// Watch gives one that has begun. It ends with the context.
func (t Table) Watch(ctx context.Context, q Query, start Start) (*Watch, error) {
	query, err := q.message(t.name)
	if err != nil {
		return nil, err
	}
	w := &Watch{ctx: ctx, stub: t.stub, request: &kvpb.WatchRequest{Query: query, Start: &kvpb.WatchRequest_Current{Current: start.Current}}}
	if start.After != "" {
		w.request.Start = &kvpb.WatchRequest_After{After: start.After}
	}
	if _, err := w.receive(); err != nil {
		return nil, err
	}
	return w, nil
}

// Next waits for a change.
func (w *Watch) Next() (Change, error) {
	var end time.Time
	for {
		told, err := w.receive()
		if err == nil {
			if kind, isChange := kinds[told.Kind]; isChange {
				return Change{Kind: kind, Row: rowOf(told.Row), Place: told.Place}, nil
			}
			end = time.Time{}
			continue
		}
		if end.IsZero() {
			end = time.Now().Add(waited)
		}
		if code := status.Code(err); code != codes.Unavailable && code != codes.Internal || time.Now().After(end) {
			return Change{}, err
		}
		if err := sleep(w.ctx, 100*time.Millisecond); err != nil {
			return Change{}, err
		}
	}
}

func (w *Watch) receive() (told *kvpb.Change, err error) {
	if w.changes == nil {
		if w.changes, err = w.stub.Watch(w.ctx, w.request); err != nil {
			return nil, translated(err, nil)
		}
	}
	if told, err = w.changes.Recv(); err != nil {
		err, w.changes = translated(err, w.changes.Trailer()), nil
		return nil, err
	}
	w.request = &kvpb.WatchRequest{Query: w.request.Query, Start: &kvpb.WatchRequest_After{After: told.Place}}
	return told, nil
}
