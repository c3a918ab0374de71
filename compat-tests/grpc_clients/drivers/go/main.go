// Does steps with the package for Go: one a line comes in, and what became of it goes out. cases.py says what they are.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"log"
	"os"
	"strconv"
	"time"

	"weirkv"
)

type step struct {
	Do, Table, Key, OnlyIf         string
	Address, Trust, User, Password string
	JSON                           json.RawMessage
	Data                           *string
	By, TTLMs                      int64
	Rows, Steps, Meanwhile         []step
	weirkv.Query
	weirkv.Definition
	weirkv.Start
}

type object = map[string]any

var (
	ctx     = context.Background()
	db      *weirkv.Client
	watch   *weirkv.Watch
	unwatch context.CancelFunc
)

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for s := (step{}); in.Decode(&s) == nil; s = (step{}) {
		result, err := s.perform()
		answer := object{"gives": result}
		if err != nil {
			answer = object{"fails": told(err)}
		}
		if err := out.Encode(answer); err != nil {
			log.Fatal(err)
		}
	}
}

func (s step) perform() (_ any, err error) {
	if s.Do == "connect" {
		config := weirkv.Config{User: s.User, Password: s.Password}
		if s.Trust != "" {
			config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
			config.TLS.RootCAs.AppendCertsFromPEM([]byte(s.Trust))
		}
		db, err = weirkv.New(s.Address, config)
		return nil, err
	}
	table, all := db.Table(s.Table), []any{}
	switch s.Do {
	case "define":
		indexes, err := table.Define(ctx, s.Definition)
		return append([]string{}, indexes...), err
	case "get":
		found, err := table.Get(ctx, unhex(s.Key))
		return row(found), err
	case "getMany":
		var keys []string
		for _, it := range s.Rows {
			keys = append(keys, unhex(it.Key))
		}
		rows, err := table.GetMany(ctx, keys)
		for _, found := range rows {
			all = append(all, row(found))
		}
		return all, err
	case "find":
		for found, err := range table.Find(ctx, s.Query) {
			if err != nil {
				return nil, err
			}
			all = append(all, row(&found))
		}
		return all, nil
	case "count":
		return table.Count(ctx, s.Query)
	case "put":
		return table.Put(ctx, unhex(s.Key), s.value(), s.options()...)
	case "putMany":
		var entries []weirkv.Entry
		for _, it := range s.Rows {
			entries = append(entries, weirkv.Entry{Key: unhex(it.Key), Value: it.value()})
		}
		results, err := table.PutMany(ctx, entries)
		for _, result := range results {
			if result.Err != nil {
				all = append(all, told(result.Err))
			} else {
				all = append(all, result.Revision)
			}
		}
		return all, err
	case "merge":
		return table.Merge(ctx, unhex(s.Key), s.JSON, s.options()...)
	case "add":
		number, err := table.Add(ctx, unhex(s.Key), s.By)
		return strconv.FormatInt(number, 10), err
	case "touch":
		return table.Touch(ctx, unhex(s.Key), s.options()...)
	case "delete":
		return table.Delete(ctx, unhex(s.Key), s.options()...)
	case "transaction":
		return s.transaction()
	case "watch":
		var watched context.Context
		watched, unwatch = context.WithCancel(ctx)
		watch, err = table.Watch(watched, s.Query, s.Start)
	case "next":
		change, err := watch.Next()
		return object{"kind": change.Kind, "row": row(&change.Row), "place": change.Place}, err
	case "unwatch":
		unwatch()
	}
	return nil, err
}

func (s step) transaction() (any, error) {
	attempts, read := 0, []any{}
	err := db.Transaction(ctx, func(tx *weirkv.Tx) (failed error) {
		attempts, read = attempts+1, []any{}
		for _, it := range s.Steps {
			switch key := unhex(it.Key); it.Do {
			case "get":
				found, err := tx.Get(ctx, it.Table, key)
				read, failed = append(read, row(found)), errors.Join(failed, err)
			case "find":
				found, err := tx.Find(ctx, it.Table, it.Query)
				rows := []any{}
				for _, one := range found {
					rows = append(rows, row(&one))
				}
				read, failed = append(read, rows), errors.Join(failed, err)
			case "put":
				tx.Put(it.Table, key, it.value())
			case "merge":
				tx.Merge(it.Table, key, it.JSON)
			case "add":
				tx.Add(it.Table, key, it.By)
			case "delete":
				tx.Delete(it.Table, key)
			}
		}
		for _, it := range s.Meanwhile {
			if attempts == 1 {
				_, err := it.perform()
				failed = errors.Join(failed, err)
			}
		}
		return failed
	})
	return object{"attempts": attempts, "read": read}, err
}

func (s step) value() any {
	if s.Data != nil {
		return []byte(unhex(*s.Data))
	}
	return s.JSON
}

func (s step) options() (options []weirkv.Option) {
	switch s.OnlyIf {
	case "":
	case "absent":
		options = append(options, weirkv.IfAbsent())
	case "present":
		options = append(options, weirkv.IfPresent())
	default:
		options = append(options, weirkv.IfRevision(s.OnlyIf))
	}
	if s.TTLMs > 0 {
		options = append(options, weirkv.TTL(time.Duration(s.TTLMs)*time.Millisecond))
	}
	return options
}

func row(found *weirkv.Row) any {
	if found == nil {
		return nil
	}
	var value any = hex.EncodeToString(found.Value)
	if fields := (object{}); found.Decode(&fields) == nil {
		value = fields
	}
	return object{"key": hex.EncodeToString([]byte(found.Key)), "revision": found.Revision, "value": value, "ends": !found.Expires.IsZero()}
}

func told(err error) object {
	var e *weirkv.Error
	if !errors.As(err, &e) {
		log.Fatal(err)
	}
	return object{"code": e.Code, "reason": e.Reason, "message": e.Message, "current": e.Current, "index": e.Index}
}

func unhex(text string) string {
	bytes, err := hex.DecodeString(text)
	if err != nil {
		log.Fatal(err)
	}
	return string(bytes)
}
