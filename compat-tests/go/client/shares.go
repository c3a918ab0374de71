package client

import "weir/compat/record"

// Sharing is of libraries that have share groups.
type Sharing interface {
	// ConfigureGroup gives a group these settings.
	ConfigureGroup(group string, settings map[string]string) error
	// ShareMember consumes in the share group that has the topic's name.
	ShareMember(topic string) (ShareMember, error)
}

// ShareMember fetches only while it is polled, and acknowledges each record by itself.
type ShareMember interface {
	// Poll gives what comes soon.
	Poll() ([]Delivery, error)
	// Commit sends the acknowledgements, and says why some were not taken.
	Commit() error
	Close()
}

// Delivery is a record that a member holds.
type Delivery struct {
	record.Record
	// Count is 1 when the record comes for the first time.
	Count       int
	Acknowledge func(Fate)
}

// Fate is a kind of acknowledgement, by its number on the wire.
type Fate int8

// The fates of a record.
const (
	Accept Fate = iota + 1
	Release
	Reject
	Renew
)

// InvalidRecordState is the code of an acknowledgement of a record that the member does not hold.
const InvalidRecordState int16 = 121
