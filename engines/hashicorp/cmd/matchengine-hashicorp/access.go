package main

import (
	"context"
	"fmt"
	"strings"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"matchengine/engines/hashicorp/internal/certificates"
)

// callerKey tells the other half the identity in the certificate of a caller, or "".  It believes this key, because only
// this process can reach its socket.
const callerKey = "matchengine-caller"

// callerEndKey tells it when that certificate ends, in seconds since the epoch.
const callerEndKey = "matchengine-caller-ends-at"

// access is how this process and its peers know each other.
type access struct {
	dial          grpc.DialOption
	serverOptions []grpc.ServerOption
	// setRaft says from where the members are known.
	setRaft func(*raft.Raft)
}

// openAccess takes the certificate in a directory; "" is for none, and then everybody is trusted.
func openAccess(directory string) (access, error) {
	if directory == "" {
		return access{
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			[]grpc.ServerOption{admitting(believeNode)},
			func(*raft.Raft) {},
		}, nil
	}
	files, err := certificates.Open(directory)
	if err != nil {
		return access{}, fmt.Errorf("--tls: %w", err)
	}
	peers := newPeerCredentials(files)
	return access{
		grpc.WithTransportCredentials(peers),
		[]grpc.ServerOption{
			grpc.Creds(expiringCredentials{rankingCredentials{credentials.NewTLS(files.Server())}, files}),
			admitting(func(ctx context.Context) error { return check(ctx, nil) }),
			grpc.UnaryInterceptor(checkRequest),
			grpc.StreamInterceptor(checkStream),
		},
		peers.raft.Store,
	}, nil
}

// identityOf is the URI in the certificate of a caller, or "".
func identityOf(ctx context.Context) string {
	if caller, ok := peer.FromContext(ctx); ok {
		if info, ok := caller.AuthInfo.(credentials.TLSInfo); ok {
			return certificates.Identity(info.State)
		}
	}
	return ""
}

// endOf is when the certificate of a caller ends, or "".
func endOf(ctx context.Context) string {
	caller, _ := peer.FromContext(ctx)
	if info, ok := caller.AuthInfo.(credentials.TLSInfo); ok {
		return fmt.Sprint(info.State.PeerCertificates[0].NotAfter.Unix())
	}
	return ""
}

// fromPeer is a request of Raft's.
type fromPeer interface {
	GetRpcHeader() *pb.RPCHeader
}

// check refuses what a server sends under another id than that in its certificate.  Only Raft's own methods are served
// here, so others have none.
func check(ctx context.Context, request any) error {
	id := certificates.NodeID(identityOf(ctx))
	if id == "" {
		return status.Error(codes.PermissionDenied, "this needs the certificate of a node")
	}
	message, ok := request.(fromPeer)
	if ok && message.GetRpcHeader() != nil && certificates.NodeName(string(message.GetRpcHeader().GetId())) != id {
		return status.Errorf(codes.PermissionDenied, "the sender calls itself %q, and its certificate %q",
			message.GetRpcHeader().GetId(), id)
	}
	return nil
}

// admitting has calls to Raft checked before gRPC reads their messages, so that a client cannot keep them open.
func admitting(requireNode func(context.Context) error) grpc.ServerOption {
	return grpc.InTapHandle(func(ctx context.Context, call *tap.Info) (context.Context, error) {
		if strings.HasPrefix(strings.TrimPrefix(call.FullMethodName, "/"), pb.RaftTransport_ServiceDesc.ServiceName+"/") {
			return ctx, requireNode(ctx)
		}
		return ctx, nil
	})
}

// believeNode takes each caller of Raft for a node, because there are no certificates.
func believeNode(ctx context.Context) error {
	connectionOf(ctx).rank.Store(nodeRank)
	return nil
}

func checkRequest(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if err := check(ctx, request); err != nil {
		return nil, err
	}
	return handle(ctx, request)
}

// checkStream leaves calls that are passed on to the other half, which checks them itself.
func checkStream(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if server == nil {
		return handle(server, stream)
	}
	return handle(server, checkedStream{stream})
}

type checkedStream struct {
	grpc.ServerStream
}

// RecvMsg implements grpc.ServerStream.
func (s checkedStream) RecvMsg(message any) error {
	if err := s.ServerStream.RecvMsg(message); err != nil {
		return err
	}
	return check(s.Context(), message)
}
