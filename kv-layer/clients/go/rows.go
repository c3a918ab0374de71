package weirkv

import (
	"encoding/json"
	"time"

	"weirkv/kvpb"
)

// Row is the latest record of a key.
type Row struct {
	Key, Revision string
	// Value is JSON, or the bytes of a table of bytes.
	Value []byte
	// Expires is zero where the row does not end.
	Expires time.Time
}

// Decode reads its JSON into a value.
func (r Row) Decode(into any) error { return json.Unmarshal(r.Value, into) }

func rowOf(told *kvpb.Row) Row {
	row := Row{Key: string(told.GetKey()), Revision: told.GetRevision(), Value: told.GetData()}
	if text := told.GetJson(); text != "" {
		row.Value = []byte(text)
	}
	if ms := told.GetExpiresMs(); ms > 0 {
		row.Expires = time.UnixMilli(int64(ms))
	}
	return row
}

// Query names some rows; its zero value all.
type Query struct {
	// Where is a condition such as "city = $1", and Args has the values of $1, $2, ….
	Where string
	Args  []any
	// Prefix is what the keys begin with.
	Prefix string
	// Scan allows reading all rows of a large table.
	Scan bool
	// SkipInvalid leaves out rows that cannot be decoded, instead of failing. A watch reports them as deleted.
	SkipInvalid bool

	// The rest is for Find alone. Order is such as "age desc,name"; without one it is that of the keys.
	Order string
	// Limit is the most rows; 0 is none.
	Limit uint64
	// Select has the fields that are wanted, such as "city,address.zip".
	Select string
	// AnyOrder has rows come as they lie, which is faster for many.
	AnyOrder bool
}

func (q Query) message(table string) (*kvpb.Query, error) {
	query := &kvpb.Query{Table: table, Where: q.Where, Prefix: []byte(q.Prefix), Scan: q.Scan, SkipInvalid: q.SkipInvalid}
	for _, arg := range q.Args {
		text, err := json.Marshal(arg)
		if err != nil {
			return nil, err
		}
		query.Args = append(query.Args, string(text))
	}
	return query, nil
}

// Option gives a write a condition or an end.
type Option func(*kvpb.RowWrite)

// IfAbsent writes only where there is no such row.
func IfAbsent() Option {
	return func(w *kvpb.RowWrite) { w.OnlyIf = &kvpb.RowWrite_Absent{Absent: true} }
}

// IfPresent writes only where there is one.
func IfPresent() Option {
	return func(w *kvpb.RowWrite) { w.OnlyIf = &kvpb.RowWrite_Present{Present: true} }
}

// IfRevision writes only where the row is still at this one.
func IfRevision(revision string) Option {
	return func(w *kvpb.RowWrite) { w.OnlyIf = &kvpb.RowWrite_Revision{Revision: revision} }
}

// TTL has the row end after so long, which is above zero.
func TTL(ttl time.Duration) Option {
	ms := (max(ttl, 0) + time.Millisecond - 1) / time.Millisecond
	return func(w *kvpb.RowWrite) { w.End = &kvpb.RowWrite_TtlMs{TtlMs: uint64(ms)} }
}

func put(value any) (*kvpb.RowWrite, error) {
	if data, isBytes := value.([]byte); isBytes {
		return &kvpb.RowWrite{Change: &kvpb.RowWrite_PutData{PutData: data}}, nil
	}
	text, err := json.Marshal(value)
	return &kvpb.RowWrite{Change: &kvpb.RowWrite_PutJson{PutJson: string(text)}}, err
}

func merge(fields any) (*kvpb.RowWrite, error) {
	text, err := json.Marshal(fields)
	return &kvpb.RowWrite{Change: &kvpb.RowWrite_MergeJson{MergeJson: string(text)}}, err
}

func add(by int64) *kvpb.RowWrite { return &kvpb.RowWrite{Change: &kvpb.RowWrite_Add{Add: by}} }

func deletion() *kvpb.RowWrite { return &kvpb.RowWrite{Change: &kvpb.RowWrite_Delete{Delete: true}} }

// write gives a change its row, its condition and its end.
func write(table, key string, change *kvpb.RowWrite, options []Option) *kvpb.RowWrite {
	change.Table, change.Key = table, []byte(key)
	for _, option := range options {
		option(change)
	}
	return change
}
