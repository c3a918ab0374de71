package client

// Kafka's error codes that checks expect.
const (
	OffsetOutOfRange         int16 = 1
	UnknownTopicOrPartition  int16 = 3
	MessageTooLarge          int16 = 10
	InvalidTopic             int16 = 17
	InvalidTimestamp         int16 = 32
	TopicAlreadyExists       int16 = 36
	InvalidPartitions        int16 = 37
	InvalidReplicationFactor int16 = 38
	InvalidConfig            int16 = 40
	NonEmptyGroup            int16 = 68
	GroupIDNotFound          int16 = 69
	FencedInstanceID         int16 = 82
	GroupSubscribedToTopic   int16 = 86
	InvalidRecord            int16 = 87
	UnreleasedInstanceID     int16 = 111
)

// Fenced are the errors of a producer whose transaction was ended for it: INVALID_PRODUCER_EPOCH, INVALID_TXN_STATE and
// PRODUCER_FENCED.
var Fenced = []int16{47, 48, 90}

// LeadMoves are the errors while a lead is on its way to another broker: LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER,
// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR, FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH and
// OFFSET_NOT_AVAILABLE.
var LeadMoves = []int16{5, 6, 14, 15, 16, 74, 75, 78}
