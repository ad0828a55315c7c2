package main

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestOnlyTemporaryStatusesAreRepeated(t *testing.T) {
	h := &hammer{timeout: time.Minute, attempt: time.Minute}
	for code, wanted := range map[codes.Code]int{codes.Canceled: 1, codes.Unavailable: 1, codes.InvalidArgument: 0} {
		next := status.Error(code, "the first try fails")
		retries, _ := h.untilDone(func(context.Context) error {
			err := next
			next = nil
			return err
		})
		if retries != wanted {
			t.Errorf("%v: %d retries instead of %d", code, retries, wanted)
		}
	}
}
