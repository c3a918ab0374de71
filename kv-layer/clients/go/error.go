package weirkv

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"weirkv/kvpb"
)

// Error says why something was not done. After Unavailable and DeadlineExceeded a write may have been: look before you repeat it.
type Error struct {
	Code codes.Code
	// Reason is one word, such as "conflict"; empty where the broker has not answered.
	Reason  string
	Message string
	// Key is the row that it is about, and Current, of a conflict, its revision now.
	Key, Current string
	// Index is the unique one in which another row has the same.
	Index string
}

func (e *Error) Error() string { return e.Message }

// GRPCStatus lets status.Code tell its code.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

func failed(f *kvpb.Failure) error {
	if f == nil {
		return nil
	}
	return &Error{Code: codes.Code(f.Code), Reason: f.Reason, Message: f.Message, Key: f.Key, Current: f.Current, Index: f.Index}
}

// translated is an error of gRPC with what its trailers say.
func translated(err error, trailers metadata.MD) error {
	if err == nil {
		return nil
	}
	failure, ended := &kvpb.Failure{}, status.Convert(err)
	for _, told := range trailers.Get("weir-failure-bin") {
		// Code and message are there without it.
		_ = proto.Unmarshal([]byte(told), failure)
	}
	failure.Code, failure.Message = uint32(ended.Code()), ended.Message()
	return failed(failure)
}

// call makes one that is no stream.
func call[Q, R any](ctx context.Context, method func(context.Context, Q, ...grpc.CallOption) (R, error), request Q) (R, error) {
	var trailers metadata.MD
	reply, err := method(ctx, request, grpc.Trailer(&trailers))
	return reply, translated(err, trailers)
}
