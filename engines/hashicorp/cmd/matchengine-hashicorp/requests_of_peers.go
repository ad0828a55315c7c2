package main

import (
	"context"
	"fmt"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// refuseMalformed are options of a server that refuses requests to Raft of which a part is missing or cannot be read.
// Raft and its transport do not expect them, and the first one would end the process.
func refuseMalformed() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(
			func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				if err := requireWellFormed(request); err != nil {
					return nil, err
				}
				return handle(ctx, request)
			}),
		grpc.ChainStreamInterceptor(
			func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
				return handle(server, &wellFormedStream{ServerStream: stream})
			}),
	}
}

type wellFormedStream struct {
	grpc.ServerStream
	hasBegun bool
}

// RecvMsg implements grpc.ServerStream.
func (s *wellFormedStream) RecvMsg(message any) error {
	if err := s.ServerStream.RecvMsg(message); err != nil {
		return err
	}
	if _, isSnapshot := message.(*pb.InstallSnapshotRequest); isSnapshot && s.hasBegun {
		return nil // behind the first message, there are only data
	}
	s.hasBegun = true
	return requireWellFormed(message)
}

// requireWellFormed leaves calls alone that are not for Raft.
func requireWellFormed(request any) error {
	message, ok := request.(fromPeer)
	if !ok {
		return nil
	}
	var err error
	switch found := message.(type) {
	case *pb.AppendEntriesRequest:
		err = requireEntries(found.GetEntries(), found.GetPrevLogEntry())
	case *pb.InstallSnapshotRequest:
		// Version 0 has the members in another field, unless an old transport has dropped the version.
		if found.GetSnapshotVersion() > 0 || len(found.GetConfiguration()) > 0 {
			err = requireConfiguration(found.GetConfiguration())
		}
	}
	if message.GetRpcHeader() == nil {
		err = fmt.Errorf("rpc_header is missing")
	}
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return nil
}

// requireEntries also refuses a gap, at which the log's files would fail.
func requireEntries(entries []*pb.Log, before uint64) error {
	for at, entry := range entries {
		if expected := before + uint64(at) + 1; entry.GetIndex() != expected {
			return fmt.Errorf("entries: expected index %d, got %d", expected, entry.GetIndex())
		}
		if _, ok := pb.Log_LogType_name[int32(entry.GetType())]; !ok {
			return fmt.Errorf("entry %d: log type %d is unknown", entry.GetIndex(), entry.GetType())
		}
		if entry.GetType() == pb.Log_LOG_CONFIGURATION {
			if err := requireConfiguration(entry.GetData()); err != nil {
				return fmt.Errorf("entry %d: %w", entry.GetIndex(), err)
			}
		}
	}
	return nil
}

func requireConfiguration(data []byte) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("configuration: %v", reason)
		}
	}()
	raft.DecodeConfiguration(data)
	return nil
}
