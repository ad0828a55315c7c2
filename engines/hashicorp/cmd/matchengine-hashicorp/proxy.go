package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/encoding/gzip" // expanded here: the other half refuses compression
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	maxRequest = 4 << 20 // as in the other half, and in gRPC by itself
	maxAnswer  = 1 << 30
	window     = 4 << 20
	maxHeaders = 16 << 10 // as in the other half; gRPC by itself keeps 16 MiB for each connection
)

// Callers notice a frozen node by their pings.  By itself gRPC admits one in five minutes.
var admittedPings = keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}

// forBatches are options for the few connections that this process opens.  By itself gRPC makes a system call for every
// 32 KiB, and sends pings to find the size of its windows.
func forBatches() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(window),
		grpc.WithReadBufferSize(chunkSize), grpc.WithWriteBufferSize(chunkSize),
	}
}

// payload is a message that passes as it is.
type payload []byte

// codec leaves payloads alone and treats everything else as protobuf.
type codec struct{}

func (codec) Name() string { return "proto" }

func (codec) Marshal(value any) ([]byte, error) {
	switch message := value.(type) {
	case *payload:
		return *message, nil
	case proto.Message:
		return proto.Marshal(message)
	default:
		return nil, fmt.Errorf("%T is not a message", value)
	}
}

func (codec) Unmarshal(data []byte, value any) error {
	switch message := value.(type) {
	case *payload:
		*message = data
		return nil
	case proto.Message:
		return proto.Unmarshal(data, message)
	default:
		return fmt.Errorf("%T is not a message", value)
	}
}

// proxy passes every call that is not Raft's own to the services of the other half, so that a node has one address.
type proxy struct {
	services *grpc.ClientConn
}

func newProxy(directory string) (*proxy, error) {
	pauses := backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.5, MaxDelay: 200 * time.Millisecond}
	services, err := grpc.NewClient("passthrough:///services", append(forBatches(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			return dialSocket(directory, "services")
		}),
		// If the data directory is deleted, this connection is the only way to the services, and so to a backup.
		grpc.WithIdleTimeout(0),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: time.Second}),
		// The address answers before the services do: a call that comes in between waits as long as its caller does.
		grpc.WithDefaultCallOptions(
			grpc.WaitForReady(true), grpc.ForceCodec(codec{}),
			grpc.MaxCallRecvMsgSize(maxAnswer), grpc.MaxCallSendMsgSize(maxRequest)),
	)...)
	if err != nil {
		return nil, err
	}
	return &proxy{services}, nil
}

func (p *proxy) serverOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ForceServerCodec(codec{}),
		grpc.UnknownServiceHandler(p.pass),
		grpc.MaxRecvMsgSize(maxRequest),
		grpc.MaxSendMsgSize(maxAnswer),
		grpc.MaxHeaderListSize(maxHeaders),
		grpc.KeepaliveEnforcementPolicy(admittedPings),
		grpc.InitialWindowSize(window),
		grpc.InitialConnWindowSize(window),
	}
}

var bothWays = grpc.StreamDesc{ServerStreams: true, ClientStreams: true}

func (p *proxy) pass(_ any, client grpc.ServerStream) error {
	method, ok := grpc.MethodFromServerStream(client)
	if !ok {
		return status.Error(codes.Internal, "a call without a method")
	}
	calls := &connectionOf(client.Context()).calls
	calls.Add(1)
	defer calls.Add(-1)
	ctx, cancel := context.WithCancel(client.Context())
	defer cancel()
	if sent, ok := metadata.FromIncomingContext(ctx); ok {
		passed := sent.Copy()
		passed.Set(callerKey, identityOf(ctx)) // whatever the client has sent there
		passed.Set(callerEndKey, endOf(ctx))
		ctx = metadata.NewOutgoingContext(ctx, passed)
	}
	server, err := p.services.NewStream(ctx, &bothWays, method)
	if err != nil {
		return err
	}
	go passRequests(client, server, cancel)
	return passAnswers(client, server)
}

func passRequests(client grpc.ServerStream, server grpc.ClientStream, cancel context.CancelFunc) {
	for {
		var message payload
		if err := client.RecvMsg(&message); err != nil {
			if errors.Is(err, io.EOF) {
				_ = server.CloseSend()
			} else {
				cancel()
			}
			return
		}
		if err := server.SendMsg(&message); err != nil {
			return // the answers end with the reason
		}
	}
}

func passAnswers(client grpc.ServerStream, server grpc.ClientStream) error {
	head, err := server.Header()
	// A refusal has no header, and must not get one: gRPC's clients retry only calls without a header.
	if err == nil && head != nil {
		err = client.SendHeader(head)
	}
	for err == nil {
		var message payload
		if err = server.RecvMsg(&message); err == nil {
			err = client.SendMsg(&message)
		}
	}
	client.SetTrailer(server.Trailer())
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
